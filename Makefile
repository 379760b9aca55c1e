.PHONY: help demo demo-oracle demo-servicenow test test-full release-build test-oracle-server soak bench-postgres bench-log bench-worker bench-oracle bench-servicenow bench-streams compat compat-connect compat-pipelines compat-streams mutants-log mutants-oracle fuzz docs dist

# Where rustup puts cargo, also in a shell that was open before.
export PATH := $(PATH):$(HOME)/.cargo/bin
# Nothing is written beside the sources.
export PYTHONDONTWRITEBYTECODE := 1

help:
	@echo "make demo          see Highwater capture a database, survive kill -9, and be compared with its"
	@echo "                   source; stays up for you to try things"
	@echo "ONCE=1 make demo   the same, ending after the comparison"
	@echo "KAFKA=apache make demo  the same on Apache Kafka; KAFKA=apache-sasl: over TLS and with a SCRAM login"
	@echo "make demo-oracle   the same for the Oracle source, over a SIMULATED Oracle of two redo threads"
	@echo "make demo-servicenow  a SIMULATED ServiceNow to the log to a stream, and back through the sink"
	@echo "make test          what CI runs: lints, tests with fixed seeds, the demos, the tutorials, the release checks"
	@echo "make test-full     the same with new seeds and more cases, plus comparisons with peers, mutants and floods"
	@echo "make test-oracle-server URL=host:port/service ORACLE_USER=name  the Oracle source against a real server of yours"
	@echo "make soak          the proofs of the log, of the sources and of streams in full length: two or three days; SHARE=100 make soak: a hundredth"
	@echo "make mutants-log   leaves out each sync and each cut of the log: a test must notice every one"
	@echo "make mutants-oracle  breaks the rules of the Oracle source, one by one: a test must notice every one"
	@echo "make fuzz          every parser under cargo-fuzz, MINUTES=10 in all; needs a nightly toolchain"
	@echo "make docs          the documentation as a book, in target/book"
	@echo "make dist          the release as an archive, in target/dist, unpacked and tried"
	@echo "make compat        other people's Kafka clients against the log, cell by cell"
	@echo "make compat-connect  Kafka Connect's own worker and ours, asked the same; ON=apache: on an Apache Kafka each"
	@echo "make compat-pipelines  the same file pipelines through Kafka Connect and ours, byte by byte"
	@echo "make compat-streams TEMPLATE=DIR  clients generated from a checkout of oracle-samples/websocket-client-template"
	@echo "make bench-log     the embedded log beside Apache Kafka, in the same run"
	@echo "make bench-worker  a file into a topic and the topic into a file, beside Kafka Connect's worker"
	@echo "make bench-oracle  what a change costs the Oracle source, and its decoder beside Debezium's, in the same run"
	@echo "make bench-servicenow  requests, bytes, memory and speed of its source and sink, on a SIMULATED instance"
	@echo "make bench-streams  1 to 5,000 clients of one stream, beside a bare loop that sends framed bytes"
	@echo "make bench-postgres  what a change costs, beside pg_recvlogical and Debezium Engine, in the same run"
	@echo
	@echo "All install what is missing where apt-get may be used, and else say what to install."
	@echo "The demo's variables (SEED, DEMO_EXACTLY_ONCE, DEMO_BREAK, DEMO_KEEP) are explained in testing/demo/demo.py."

demo:
	@testing/install/install.sh $(if $(KAFKA),test)
	@python3 testing/demo/demo.py

demo-oracle:
	@testing/install/install.sh
	@python3 testing/demo/oracle_demo.py

demo-servicenow:
	@testing/install/install.sh
	@python3 testing/demo/servicenow_demo.py

test:
	@testing/install/install.sh test compat
	@python3 testing/suite/run.py

test-full:
	@testing/install/install.sh test compat
	@python3 testing/suite/run.py --full

test-oracle-server:
	@testing/install/install.sh test
	@python3 testing/oracle/real_server.py

docs:
	@testing/install/install.sh
	@testing/docs/book.sh

dist:
	@testing/install/install.sh
	@packaging/dist.sh
	@packaging/test.sh

soak:
	@testing/install/install.sh test
	@python3 testing/soak.py

mutants-oracle:
	@testing/install/install.sh test
	@python3 testing/mutants_oracle.py

mutants-log:
	@testing/install/install.sh test
	@python3 testing/mutants_log.py

fuzz:
	@testing/fuzz/fuzz.sh $(or $(MINUTES),10) $(ENTRIES)

# Benchmarks measure the release build. The server is built last and alone, so it gets no test's features.
RELEASE = HIGHWATER_BUILT="$(abspath $(or $(CARGO_TARGET_DIR),target))/release"
bench-oracle: BENCH_TOOL = -p highwater --example bench_oracle
bench-servicenow: BENCH_TOOL = -p highwater-servicenow-sim
bench-streams: BENCH_TOOL = -p highwater --example bench_streams

release-build:
	@testing/install/install.sh test
	$(if $(BENCH_TOOL),cargo build --release --locked $(BENCH_TOOL))
	cargo build --release --locked -p highwater

bench-postgres: release-build
	@$(RELEASE) python3 testing/bench/drain.py

bench-log: release-build
	@$(RELEASE) python3 testing/bench/log.py

bench-worker: release-build
	@$(RELEASE) python3 testing/bench/worker.py

bench-streams: release-build
	@$(RELEASE) python3 testing/bench/streams.py

bench-oracle: release-build
	@$(RELEASE) python3 testing/bench/oracle.py

bench-servicenow: release-build
	@$(RELEASE) python3 testing/bench/servicenow.py

compat:
	@testing/install/install.sh test compat
	@python3 testing/compat/compat.py

compat-pipelines:
	@testing/install/install.sh test compat
	@python3 testing/connect/pipelines.py

compat-streams:
	@testing/install/install.sh test compat
	@python3 testing/streams/proofs.py generated

compat-connect:
	@testing/install/install.sh test
	@python3 testing/connect/connect.py
