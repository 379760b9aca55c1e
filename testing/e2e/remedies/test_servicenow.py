"""Errors of the ServiceNow source and sink, against the simulated instance."""

# suite: full

import json
import os
import time

from testing.support.pipeline_test import PipelineTest
from testing.support.servicenow_instance import PASSWORD, USER, Instance, build

OLD = "2020-01-01 00:00:00"


class ServiceNowTest(PipelineTest):
    def setUp(self) -> None:
        super().setUp()
        self.instance = Instance(build()[1], os.devnull)
        self.addCleanup(self.instance.stop)

    def switch(self, **switches: object) -> None:
        """Sets these switches of the instance, and clears all others."""
        self.instance.steer("switches", switches)


class Source(ServiceNowTest):
    def setUp(self) -> None:
        super().setUp()
        self.instance.steer("fill", {"table": "incident", "rows": 3, "per_second": 1, "cells": {"category": "old"}})

    def config(self) -> dict[str, str]:
        return self.instance.source(["incident"]) | {
            "snow.table.incident.topic": self.name,
            "snow.source.poll.interval.ms": "100",
            "snow.source.safety.lag.seconds": "0",
            "offset.flush.interval.ms": "100",
        }

    def insert(self, note: str) -> None:
        self.instance.steer("write", {"table": "incident", "id": note, "cells": {}})

    def test_login_refused(self) -> None:
        self.create({"snow.auth.password": "wrong-password"})
        self.recover("SNOW_LOGIN_REFUSED", "snow.auth.*", patch={"snow.auth.password": PASSWORD})

    def test_table_forbidden(self) -> None:
        self.switch(forbidden_tables=["incident"])
        self.create()
        self.recover("SNOW_REFUSED", "grant the user a role", self.switch)

    def test_basic_login_restricted(self) -> None:
        def grant_role() -> None:
            self.switch()
            # A start within two seconds of a rejection does not log in, so that the user is not locked.
            time.sleep(2)

        self.switch(restricts_basic_auth=True)
        self.create()
        self.recover("SNOW_LOGIN_REFUSED", "snc_basic_auth_api_access", grant_role)

    def test_query_denied(self) -> None:
        self.switch(unranged_columns=["incident.sys_updated_on"], unmatched_columns=["incident.sys_id"])
        self.create()
        self.recover("SNOW_REFUSED", "query_range and query_match", self.switch)

    def test_query_ignored(self) -> None:
        self.create({"snow.table.incident.query": "stat!=9"})
        self.recover("SNOW_QUERY_IGNORED", "correct the column name", patch={"snow.table.incident.query": "state!=9"})

    def test_time_zone(self) -> None:
        self.switch(literals_in_zone=True, zone_minutes=120)
        self.create()
        self.recover("SNOW_TIME_ZONE", "to UTC", self.switch)

    def test_column_hidden(self) -> None:
        self.switch(hidden_columns=["incident.sys_updated_on"])
        self.create()
        self.recover("SNOW_COLUMN_HIDDEN", "grant the user read access", self.switch)

    def test_bad_row(self) -> None:
        self.insert("x" * 300)
        self.create()
        self.recover("SNOW_BAD_ROW", patch={"snow.source.bad.row.behavior": "skip"})

    def test_schema_mismatch(self) -> None:
        columns = {"snow.table.incident.fields": "sys_id,sys_updated_on", "snow.source.schema.mode": "typed"}
        self.create(columns | {"snow.source.typed.fields": "sys_id:int8,sys_updated_on:string"})
        self.recover("SNOW_SCHEMA_MISMATCH", patch={"snow.source.typed.fields": "sys_id:string,sys_updated_on:string"})

    def test_rows_indistinguishable(self) -> None:
        same = {"table": "incident", "rows": 10_100, "per_second": 20_000, "cells": {"category": "same"}}
        self.instance.steer("fill", same)
        self.create({"snow.table.incident.sys.id.field": "category"})
        self.recover("SNOW_WINDOW_UNPROVABLE", "sys.id.field", patch={"snow.table.incident.sys.id.field": "sys_id"})

    def test_offset_invalid(self) -> None:
        self.start()
        self.store_offset(json.dumps(self.offset() | {"version": "99"}))
        self.recover("SNOW_OFFSET_INVALID", "read all tables again")

    def test_clock_behind(self) -> None:
        self.start()
        self.store_offset(json.dumps(self.offset() | {"timestamp": "2999-01-01 00:00:00"}))
        self.recover("SNOW_CLOCK_BEHIND")


class Trail(ServiceNowTest):
    def setUp(self) -> None:
        super().setUp()
        self.insert("first")

    def config(self) -> dict[str, str]:
        host, port = self.instance.address.split(":")
        return {
            "connector.class": "servicenow",
            "database.hostname": host,
            "database.port": port,
            "database.sslmode": "disable",
            "snow.auth.username": USER,
            "snow.auth.password": PASSWORD,
            "topic.prefix": self.name,
            "table.include.list": "public.incident",
            "snow.source.poll.interval.ms": "100",
            "snow.source.safety.lag.seconds": "0",
            "offset.flush.interval.ms": "100",
        }

    def insert(self, note: str) -> None:
        self.instance.steer("write", {"table": "incident", "id": note, "cells": {}})

    def test_no_table_matches(self) -> None:
        self.create({"table.include.list": "public.absent.*"})
        self.recover("SNOW_TABLES", "name 1 to 100 tables", patch={"table.include.list": "public.incident"})

    def test_another_instance(self) -> None:
        self.start()
        self.instance = Instance(build()[1], os.devnull)
        self.addCleanup(self.instance.stop)
        self.instance.steer("write", {"table": "incident", "id": "elsewhere", "cells": {"sys_updated_on": OLD}})
        self.rest("PUT", "/config", self.config())
        self.recover("SNOW_OFFSET_INVALID", "read all tables again")
        self.expect("elsewhere")

    def test_oversized_rows_leave_gaps(self) -> None:
        large = {"description": "x" * 200_000}
        self.instance.steer("write", {"table": "incident", "id": "large", "cells": large | {"sys_updated_on": OLD}})
        self.create({"snow.http.max.response.bytes": "100000"})
        self.recover("SNOW_BAD_ROW", patch={"snow.source.bad.row.behavior": "skip"})
        self.assertEqual(self.delivered().count("was skipped"), 1)
        self.instance.steer("write", {"table": "incident", "id": "larger", "cells": large})
        self.wait("the poll writes a gap", lambda: self.delivered().count("was skipped") > 1)
        self.insert("later")
        self.expect("later")
        self.assertEqual(self.delivered().count("was skipped"), 2)


class Sink(ServiceNowTest):
    def setUp(self) -> None:
        super().setUp()
        self.highwater("topic", "create", self.name)
        self.insert("first")

    def config(self) -> dict[str, str]:
        own = {"topics": self.name, "snow.sink.table": "incident", "snow.sink.create.settle.ms": "0"}
        return self.instance.connector("sink") | own

    def insert(self, note: str) -> None:
        self.shell(f"kcat -P -b {self.server.kafka} -t {self.name}", text=json.dumps({"category": note}))

    def delivered(self) -> str:
        return json.dumps(self.instance.steer("history"))

    def test_dictionary_forbidden(self) -> None:
        self.switch(forbidden_tables=["sys_dictionary"])
        self.create()
        self.recover("SNOW_DICTIONARY_UNREADABLE", "grant the user read access", self.switch)

    def test_identity_ignored(self) -> None:
        self.switch(admin_only_sys_fields=True)
        self.create({"snow.sink.create.identity": "derived"})
        self.recover("SNOW_IDENTITY_IGNORED", "allow the user to write", self.switch)
        self.assertEqual(self.delivered().count("first"), 1)

    def test_rejected_record_skipped(self) -> None:
        self.switch(aborted_writes={"incident": "category=first"})
        self.create()
        self.recover("SNOW_RECORD_REJECTED", "skip the record")

    def test_ambiguous_create_skipped(self) -> None:
        self.instance.steer("faults", [{"fault": "cut_in_answer", "on": "POST", "times": 1}])
        self.create({"snow.sink.create.ambiguous.behavior": "fail_ambiguous"})
        self.recover("SNOW_CREATE_AMBIGUOUS", "skip the record")
        self.assertEqual(self.delivered().count("first"), 1)
