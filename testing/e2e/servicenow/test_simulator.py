"""The simulator is judged by clients that were written against real instances, and by the reported quirks."""

import asyncio
import http.client
import json
import os
import unittest
from urllib.parse import urlencode

import aiosnow
import pysnc
import pysnow
from testing.support.servicenow_instance import PASSWORD, USER, Instance, build, last_rows
from testing.support.waiting import wait_until

ROWS = 250


class Simulated(unittest.TestCase):
    """An instance with incidents of category `old`."""

    def setUp(self):
        self.instance = Instance(build()[1], os.devnull)
        self.addCleanup(self.instance.stop)
        self.instance.steer("fill", {"table": "incident", "rows": ROWS, "per_second": 100, "cells": {"category": "old"}})
        self.ids = sorted(last_rows(self.instance.steer("history"), "incident"))
        self.instance.steer("write", {"table": "incident", "id": "other", "cells": {"category": "a^b", "state": "10"}})


class Clients(Simulated):
    """Each pages through the old incidents, and creates, updates and deletes one."""

    def check(self, paged, key):
        self.assertEqual(sorted(paged), self.ids)
        pages = [entry for entry in self.instance.steer("journal") if "category=old" in entry["line"]]
        self.assertGreaterEqual(len(pages), 3)
        versions = [each["row"] for each in self.instance.steer("history") if each["id"] == key]
        life = [row and (row["number"], row["description"], row["sys_mod_count"]) for row in versions]
        self.assertEqual(life, [("INC1", "smoke", "0"), ("INC1", "fire", "1"), None])

    def glide_record(self):
        client = pysnc.ServiceNowClient("https://simulated", (USER, PASSWORD))
        client._ServiceNowClient__instance = self.instance.url  # its constructor refuses plain HTTP
        return client.GlideRecord("incident", batch_size=100)

    def test_pysnc(self):
        rows, new = self.glide_record(), self.glide_record()
        rows.add_query("category", "old")
        rows.query()
        paged = [row.get_value("sys_id") for row in rows]
        new.initialize()
        new.number, new.description = "INC1", "smoke"
        key = str(new.insert())
        new.description = "fire"
        new.update()
        new.delete()
        self.check(paged, key)

    def test_pysnc_with_the_batch_api(self):
        rows = self.glide_record()
        rows.add_query("category", "old")
        rows.query()
        self.assertTrue(rows.delete_multiple())
        self.assertEqual(list(last_rows(self.instance.steer("history"), "incident")), ["other"])
        self.assertIn("/batch", self.instance.steer("journal")[-1]["line"])

    def test_pysnow(self):
        client = pysnow.Client(host=self.instance.address, user=USER, password=PASSWORD, use_ssl=False)
        self.instance.steer("switches", {"page_cap": 100})
        paged = [row["sys_id"] for row in client.query(table="incident", query={"category": "old"}).get_multiple()]
        incidents = client.resource(api_path="/table/incident")
        key = incidents.create({"number": "INC1", "description": "smoke"})["sys_id"]
        incidents.update({"number": "INC1"}, {"description": "fire"})
        incidents.delete({"number": "INC1"})
        self.check(paged, key)

    def test_aiosnow(self):
        class Incident(aiosnow.TableModel):
            sys_id = aiosnow.fields.String(is_primary=True)
            number, description, category = (aiosnow.fields.String() for _ in range(3))

        async def use():
            client = aiosnow.Client(self.instance.address, basic_auth=(USER, PASSWORD), use_ssl=False)
            async with Incident(client, table_name="incident") as api:
                paged = [row["sys_id"] async for _, row in api.stream(Incident.category.equals("old"), page_size=100)]
                key = (await api.create({"number": "INC1", "description": "smoke"}))["sys_id"]
                await api.update(Incident.number.equals("INC1"), {"description": "fire"})
                await api.delete(Incident.number.equals("INC1"))
            return paged, key

        self.check(*asyncio.run(use()))


class Quirks(Simulated):
    """What clients stumble over."""

    def listed(self, **parameters):
        query = urlencode({f"sysparm_{name}": value for name, value in parameters.items()})
        _, headers, body = self.instance.ask("GET", f"/api/now/table/incident?{query}")
        return headers, json.loads(body)

    def test_or_binds_tighter_than_and_and_bad_terms_are_dropped(self):
        cases = {
            "category=old^ORstate=10^state>9": 1,
            "category=old^NQstate=10^state>9": ROWS + 1,
            "category=A^^B": 1,
            "catgory=old": ROWS + 1,
            "categoryIS old^stateISEMPTY^EQ": ROWS,
        }
        self.assertEqual({query: len(self.listed(query=query)[1]["result"]) for query in cases}, cases)

    def test_the_limit_comes_before_access_rules(self):
        self.instance.steer("switches", {"hidden_rows": {"incident": "category=old"}})
        headers, body = self.listed(limit=36)
        self.assertEqual((body["result"], headers["X-Total-Count"]), ([], str(ROWS + 1)))
        self.assertIn('sysparm_offset=36>;rel="next"', headers["Link"])
        self.assertEqual(self.instance.ask("GET", f"/api/now/table/incident/{self.ids[0]}")[0], 404)

    def test_paging_by_offset_over_equal_timestamps_misses_rows(self):
        pages = [self.listed(query="ORDERBYsys_updated_on", limit=10, offset=at)[1] for at in range(0, ROWS + 1, 10)]
        self.assertLess(len({row["sys_id"] for page in pages for row in page["result"]}), ROWS)

    def test_a_fault_meets_the_nth_request(self):
        self.instance.steer("faults", [{"fault": "half_array", "skip": 1, "times": 1}])
        bodies = [self.listed(limit=10)[1] for _ in range(3)]
        self.assertEqual([(len(it["result"]), "error" in it) for it in bodies], [(10, False), (5, True), (10, False)])

    def test_a_post_is_done_after_its_connection_was_cut(self):
        self.instance.steer("faults", [{"fault": {"cut_and_done_later": 300}, "on": "POST", "times": 1}])
        with self.assertRaises((OSError, http.client.HTTPException)):
            self.instance.ask("POST", "/api/now/table/incident", {"number": "INC1"})
        wait_until("it is done", lambda: self.listed(query="number=INC1")[1]["result"])
