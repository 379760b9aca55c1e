"""Each thing that codes.py looks for, missing once."""

import unittest

from testing.lint.docs import codes

CODE = 'fn a() { Err(refusal("PG_SLOT_LOST", what)) }'
PAGE = "# PG_SLOT_LOST\n\nIt is lost.\n"


def problems(pages):
    """What is said of pages beside the code above."""
    found = dict.fromkeys(codes.codes_in("sources/postgres/src/error.rs", CODE), "sources/postgres/src/error.rs")
    return list(codes.problems(found, pages))


class Codes(unittest.TestCase):
    """Where codes are found."""

    def test_each_way_to_write_one(self):
        for path, text in {
            "runtime/worker/src/task/source/tail_check.rs": 'stop("LOG_BEHIND", what)',
            "highwater/src/cli/api.rs": 'CommandError::new(\n    Exit::Failed,\n    "IO", error)',
            "log/storage/src/error.rs": 'pub(crate) const CONFIG: &str = "CONFIG";',
            "sources/oracle/src/error.rs": 'Self::LogGap => "CDC-2001",',
            "runtime/streams/src/api/rest.rs": 'bad_request("body_malformed", what, todo)',
        }.items():
            self.assertEqual(len(codes.codes_in(path, text)), 1, path)

    def test_other_texts_are_none(self):
        for path, text in {
            "runtime/worker/src/rest/mod.rs": 'env!("CARGO_PKG_VERSION"), "highwater.offsets", "error_code"',
            "sources/oracle/src/schema/mod.rs": '"BINARY_FLOAT", "see CDC-2001"',
            "runtime/streams/src/format/data_record.rs": '"op_type", "highwater_stream_records_total"',
        }.items():
            self.assertEqual(codes.codes_in(path, text), set(), path)


class Pages(unittest.TestCase):
    """What must be right about them."""

    def test_a_whole_page(self):
        self.assertEqual(problems({"PG_SLOT_LOST": PAGE}), [])

    def test_a_code_without_a_page(self):
        self.assertIn("has no page", problems({})[0])

    def test_a_page_without_a_code(self):
        self.assertIn("no such code", problems({"PG_SLOT_LOST": PAGE, "PG_GONE": PAGE})[0])

    def test_two_codes_that_differ_by_case_alone(self):
        both = dict.fromkeys(("PG_SLOT_LOST", "pg_slot_lost"), "error.rs")
        self.assertIn("differ by case", list(codes.problems(both, {"PG_SLOT_LOST": PAGE}))[1])


if __name__ == "__main__":
    unittest.main()
