.PHONY: help demo demo-mysql demo-oracle demo-servicenow demo-replicate test test-full release-build test-oracle-server soak soak-incidents bench-postgres bench-mysql bench-log bench-worker bench-oracle bench-servicenow bench-streams bench-console bench-sink compat compat-connect compat-debezium compat-debezium-mysql compat-apicurio compat-debezium-jdbc compat-pipelines compat-streams mutants-log mutants-oracle fuzz docs dist
.PHONY: demo-sqlserver test-sqlserver-server bench-sqlserver compat-debezium-sqlserver demo-iceberg bench-iceberg bench-kafka bench-keyed bench-replicate bench-webhook
.PHONY: check lint test-system test-oracle-docker test-sqlserver-docker test-servicenow-server

# Where rustup puts cargo, also in a shell that was open before.
export PATH := $(PATH):$(HOME)/.cargo/bin
# Nothing is written beside the sources.
export PYTHONDONTWRITEBYTECODE := 1

help:
	@echo "make demo           capture a database, kill -9 Highwater, compare the result"
	@echo "ONCE=1 make demo    the same, but exit after the comparison"
	@echo "make demo-NAME      mysql, replicate, iceberg;"
	@echo "                    on a simulator: oracle, sqlserver, servicenow"
	@echo
	@echo "make check P=crate  one crate's tests that need no server"
	@echo "make test           unit, property and kill tests on PostgreSQL and MariaDB"
	@echo "make test T=text    only the tests whose names contain the text, of any tier"
	@echo "make lint           formatters, clippy, type checkers and the manual's checks"
	@echo "make test-system    sources, recovery, cut-over, Iceberg, the guide, a browser"
	@echo "make test-full      all three with new seeds, and every other test;"
	@echo "                    SUBJECT=iceberg runs one subject"
	@echo "make test-NAME-docker  oracle, sqlserver: a demo and the tests on a real server"
	@echo
	@echo "make docs           build the manual in target/book"
	@echo "make dist           build and test the release archive in target/dist"
	@echo "make bench-NAME     postgres, mysql, sqlserver, oracle, servicenow, log,"
	@echo "                    worker, streams, sink, replicate, iceberg, kafka, keyed, webhook, console"
	@echo
	@echo "Targets install missing packages with apt-get, or list them."
	@echo "CONTRIBUTING.md has the other targets and all variables."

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

# The runner installs what the selected tests need.
check test lint test-system test-full:
	@testing/support/install.sh rust
	@python3 -m testing.suite.run $(patsubst test-%,%,$@)

test-oracle-server:
	@testing/support/install.sh test
	@python3 -m testing.e2e.real_servers.own_server oracle testing.e2e.oracle.real_server

test-sqlserver-server:
	@testing/support/install.sh test
	@python3 -m testing.e2e.real_servers.own_server sqlserver testing.e2e.sqlserver.check --server

test-servicenow-server:
	@testing/support/install.sh servers
	@python3 -m testing.e2e.servicenow.real_server

test-oracle-docker test-sqlserver-docker:
	@testing/support/install.sh servers
	@python3 -m testing.e2e.real_servers.$(patsubst test-%-docker,%,$@)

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

soak-incidents:
	@testing/support/install.sh test
	@python3 -m testing.stress.incidents --minutes $(or $(MINUTES),60) $(if $(SEED),--seed $(SEED))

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
	@testing/support/install.sh pgloader
	@$(RELEASE) python3 -m testing.benchmarks.replicate.bench

bench-iceberg: release-build
	@$(RELEASE) python3 -m testing.benchmarks.iceberg.bench

bench-kafka: release-build
	@$(RELEASE) python3 -m testing.benchmarks.kafka.bench

bench-keyed: release-build
	@$(RELEASE) python3 -m testing.benchmarks.keyed.bench

bench-webhook: release-build
	@$(RELEASE) python3 -m testing.benchmarks.webhook.bench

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
	@python3 -m testing.peers.debezium.run --destination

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
