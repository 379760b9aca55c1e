"""The planner's rules find what they should."""

import itertools
import unittest

from testing.lint.house import planner

CREATE = "client.create_stopped(name, config);"
FORWARD = "impl Server for Guard { async fn send(&self) { self.api.call(method) } }"


def findings(path, text):
    files = {f"{stage}/mod.rs": "" for stage in planner.STAGES} | {path: text}
    return list(planner.findings({planner.ROOT + name: code for name, code in files.items()}))


class Planner(unittest.TestCase):
    def test_each_broken_rule_is_reported_with_its_line(self):
        for path, text, expected in [
            ("a.rs", "\ncontext.api\n    .get(&route)", ":2: call the server"),
            ("a.rs", "server.api().get(&route)", ":1: call the server"),
            ("a.rs", "server.send(Method::PUT, route, None)", ":1: call the server"),
            ("a.rs", FORWARD + "\nfn other() { api.get(route) }", ":2: call the server"),
            ("model/a.rs", 'f("http://a", state == "STOPPED")', ":1: use ConnectorState"),
            ("capture/a.rs", CREATE, ":1: only one place"),
            ("capture/a.rs", 'post(api, "/connectors", &body)', ":1: only one place"),
            (planner.CREATOR, f"{CREATE}\n{CREATE}", ":2: only one place"),
            ("plan/a.rs", "pub(crate) async fn read() {}", ":1: plan has no I/O"),
        ]:
            with self.subTest(text):
                [found] = findings(path, text)
                self.assertIn(path + expected, found)

    def test_comments_tests_and_the_intended_places_pass(self):
        for path, text in [
            ("plan/a.rs", '// async api.get("STOPPED")'),
            ("plan/a.rs", '#[cfg(test)]\nmod tests { async fn f() { "STOPPED" } }'),
            ("recovery/tests.rs", '"STOPPED"'),
            ("recovery/a.rs", FORWARD),
            (planner.CREATOR, CREATE),
        ]:
            self.assertEqual(findings(path, text), [], text)

    def test_a_stage_uses_only_earlier_stages(self):
        for earlier, later in itertools.combinations(planner.STAGES, 2):
            self.assertEqual(findings(f"{later}/a.rs", f"use crate::{earlier}::T;"), [])
            [found] = findings(f"{earlier}/a.rs", f"use crate::{later}::T;")
            self.assertIn(f"{earlier}: uses {later}", found)
