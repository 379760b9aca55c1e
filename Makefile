.PHONY: help demo demo-mysql demo-oracle demo-servicenow demo-replicate test test-full release-build test-oracle-server soak bench-postgres bench-mysql bench-log bench-worker bench-oracle bench-servicenow bench-streams bench-console bench-sink compat compat-connect compat-debezium compat-debezium-mysql compat-apicurio compat-debezium-jdbc compat-pipelines compat-streams mutants-log mutants-oracle fuzz docs dist
.PHONY: demo-sqlserver test-sqlserver-server bench-sqlserver compat-debezium-sqlserver demo-iceberg bench-iceberg bench-replicate

# Where rustup puts cargo, also in a shell that was open before.
export PATH := $(PATH):$(HOME)/.cargo/bin
# Nothing is written beside the sources.
export PYTHONDONTWRITEBYTECODE := 1

help:
	@echo "make demo          capture a database, kill -9 Highwater, and compare the result with the"
	@echo "                   source; keeps running so that you can experiment"
	@echo "ONCE=1 make demo   the same, but exit after the comparison"
	@echo "KAFKA=apache make demo  the same on Apache Kafka; KAFKA=apache-sasl: over TLS and with a SCRAM login"
	@echo "make demo-mysql    the same for MariaDB; MYSQL_RELEASE=8.4 make demo-mysql: for that MySQL, which needs micromamba"
	@echo "make demo-oracle   the same for the Oracle source, on a SIMULATED Oracle with two redo threads"
	@echo "make demo-sqlserver  the same for the SQL Server source, on a SIMULATED server"
	@echo "make demo-servicenow  capture a SIMULATED ServiceNow into the log and a stream, and write back through the sink"
	@echo "make demo-replicate  replicate one database into another, kill -9 all three, and compare the tables and"
	@echo "                   every applied change; FROM=postgres, mysql or oracle (SIMULATED), TO=postgres or mysql"
	@echo "make demo-iceberg  replicate a database into Iceberg tables under kill -9, and compare them with PyIceberg"
	@echo "make test          what CI runs: lints, tests with fixed seeds, the demos, the tutorials, the release checks"
	@echo "make test T=name   only the Rust and Python tests whose names contain this text"
	@echo "make test-full     the same with new seeds and more cases, plus comparisons with peers, mutation tests and overload tests"
	@echo "make test-oracle-server URL=host:port/service ORACLE_USER=name  test the Oracle source against your own Oracle server"
	@echo "make test-sqlserver-server URL=sqlserver://user@host  test the SQL Server source against your own server"
	@echo "make soak          full-length tests of the log, sources and streams (two or three days); SHARE=100 make soak runs 1/100"
	@echo "make mutants-log   remove each sync and truncation from the log in turn; a test must detect each removal"
	@echo "make mutants-oracle  break each rule of the Oracle source in turn; a test must detect each one"
	@echo "make fuzz          fuzz every parser with cargo-fuzz, MINUTES=10 in total; needs a nightly toolchain"
	@echo "make docs          build the documentation as a book in target/book"
	@echo "make dist          build the release archive in target/dist, then unpack and test it"
	@echo "make compat        run the compatibility matrix of third-party Kafka clients against the log"
	@echo "make compat-connect  compare Kafka Connect's and Highwater's responses; ON=apache runs each on Apache Kafka"
	@echo "make compat-debezium  compare Debezium's records with Highwater's for the same configurations; CASES=a,b selects cases"
	@echo "make compat-debezium-mysql  the same for MySQL 9.6, or the release in MYSQL_RELEASE"
	@echo "make compat-apicurio  read Highwater's records with Apicurio's own converters; CASES=a,b selects cases"
	@echo "make compat-debezium-sqlserver  the same for a SIMULATED SQL Server"
	@echo "make compat-debezium-jdbc  compare the tables that Debezium's JDBC sink and the SQL sink write; CASES=a,b selects cases"
	@echo "make compat-pipelines  compare file pipelines in Kafka Connect and Highwater, byte for byte"
	@echo "make compat-streams TEMPLATE=DIR  test clients generated from a checkout of oracle-samples/websocket-client-template"
	@echo "make bench-log     benchmark the embedded log against Apache Kafka, in the same run"
	@echo "make bench-worker  benchmark file-to-topic and topic-to-file against Kafka Connect's worker"
	@echo "make bench-oracle  measure the Oracle source's cost per change, and its decoder against Debezium's, in the same run"
	@echo "make bench-sqlserver  measure the cost per change against Debezium Engine, on a SIMULATED SQL Server"
	@echo "make bench-servicenow  measure requests, bytes, memory and speed of the source and sink, on a SIMULATED instance"
	@echo "make bench-streams  benchmark 1 to 5,000 clients of one stream against a minimal loop that sends frames"
	@echo "make bench-console  measure the console's overview with 200 connectors, and what 20 open consoles cost capture"
	@echo "make bench-sink    benchmark the SQL sink against Debezium's JDBC sink and psql, in the same run"
	@echo "make bench-replicate  benchmark highwater replicate against a PostgreSQL subscription, in the same run"
	@echo "make bench-iceberg  benchmark the Iceberg sink against Apache's, and measure its updates, scans and memory"
	@echo "make bench-postgres  measure the cost per change against pg_recvlogical and Debezium Engine, in the same run"
	@echo "make bench-mysql   measure the cost per change against mysqlbinlog and Debezium Engine, in the same run"
	@echo
	@echo "Targets install missing dependencies if apt-get can be used, and otherwise list what to install."
	@echo "The demo's variables (SEED, DEMO_EXACTLY_ONCE, DEMO_BREAK, DEMO_KEEP) are explained in testing/demos/demo.py."

demo:
	@testing/support/install.sh $(if $(KAFKA),test)
	@python3 -m testing.demos.demo

demo-mysql:
	@testing/support/install.sh $(if $(KAFKA),test,mysql)
	@python3 -m testing.demos.mysql.mysql_demo

demo-oracle:
	@testing/support/install.sh
	@python3 -m testing.demos.oracle.oracle_demo

demo-sqlserver:
	@testing/support/install.sh test
	@python3 -m testing.demos.sqlserver.sqlserver_demo

demo-servicenow:
	@testing/support/install.sh
	@python3 -m testing.demos.servicenow.servicenow_demo

demo-replicate:
	@testing/support/install.sh $(if $(KAFKA)$(filter mysql,$(FROM) $(TO)),test)
	@python3 -m testing.demos.replicate.replicate_demo

demo-iceberg:
	@testing/support/install.sh test
	@python3 -m testing.demos.replicate.iceberg_demo

test:
	@testing/support/install.sh test compat
	@python3 -m testing.suite.run

test-full:
	@testing/support/install.sh test compat
	@python3 -m testing.suite.run --full

test-oracle-server:
	@testing/support/install.sh test
	@python3 -m testing.e2e.oracle.real_server

test-sqlserver-server:
	@testing/support/install.sh test
	@python3 -m testing.e2e.sqlserver.check --server

docs:
	@testing/support/install.sh
	@testing/lint/docs/book.sh

dist:
	@testing/support/install.sh
	@packaging/dist.sh
	@packaging/test.sh

soak:
	@testing/support/install.sh test
	@python3 -m testing.stress.soak

mutants-oracle:
	@testing/support/install.sh test
	@python3 -m testing.stress.mutants_oracle

mutants-log:
	@testing/support/install.sh test
	@python3 -m testing.stress.mutants_log

fuzz:
	@testing/fuzz/fuzz.sh $(or $(MINUTES),10) $(ENTRIES)

# Benchmarks measure the release build. The server is built last and alone, so it gets no test's features.
RELEASE = HIGHWATER_BUILT="$(abspath $(or $(CARGO_TARGET_DIR),target))/release"
bench-oracle bench-streams: BENCH_TOOL = -p highwater-bench-tools
bench-servicenow: BENCH_TOOL = -p highwater-servicenow-sim

release-build:
	@testing/support/install.sh test
	$(if $(BENCH_TOOL),cargo build --release --locked $(BENCH_TOOL))
	cargo build --release --locked -p highwater

bench-postgres: release-build
	@$(RELEASE) python3 -m testing.benchmarks.drain

bench-mysql: release-build
	@$(RELEASE) python3 -m testing.benchmarks.mysql.bench

bench-sqlserver: release-build
	@$(RELEASE) python3 -m testing.benchmarks.sqlserver_bench

bench-log: release-build
	@$(RELEASE) python3 -m testing.benchmarks.log

bench-worker: release-build
	@$(RELEASE) python3 -m testing.benchmarks.worker

bench-streams: release-build
	@$(RELEASE) python3 -m testing.benchmarks.streams

bench-console: release-build
	@$(RELEASE) python3 -m testing.benchmarks.console

bench-sink: release-build
	@$(RELEASE) python3 -m testing.benchmarks.sink

bench-replicate: release-build
	@$(RELEASE) python3 -m testing.benchmarks.replicate

bench-iceberg: release-build
	@$(RELEASE) python3 -m testing.benchmarks.iceberg.bench

bench-oracle: release-build
	@$(RELEASE) python3 -m testing.benchmarks.oracle

bench-servicenow: release-build
	@$(RELEASE) python3 -m testing.benchmarks.servicenow

compat:
	@testing/support/install.sh test compat
	@python3 -m testing.peers.kafka_clients.compat

compat-debezium:
	@testing/support/install.sh test compat
	@python3 -m testing.peers.debezium.run

compat-debezium-mysql:
	@testing/support/install.sh test compat
	@[ -n "$$CASES" ] || python3 -m testing.peers.debezium.apicurio.apicurio_referee
	@python3 -m testing.peers.debezium.mysql.referee

compat-apicurio:
	@testing/support/install.sh test compat
	@python3 -m testing.peers.debezium.apicurio.apicurio_referee

compat-debezium-jdbc:
	@testing/support/install.sh test
	@python3 -m testing.peers.debezium.jdbc.jdbc_referee

compat-debezium-sqlserver:
	@testing/support/install.sh test compat
	@python3 -m testing.peers.debezium.sqlserver.sqlserver_referee

compat-pipelines:
	@testing/support/install.sh test compat
	@python3 -m testing.peers.connect.pipelines

compat-streams:
	@testing/support/install.sh test compat
	@python3 -m testing.e2e.streams.proofs generated

compat-connect:
	@testing/support/install.sh test
	@python3 -m testing.peers.connect.connect
