"""Topics: the live tail, search, dead letters, and records that try to be more than text."""

import re

from testing.e2e.console.console_test import ConsoleTest, Shop, button, expect, link, refreshes


def offsets(page):
    return page.locator("#records [data-offset]").evaluate_all("all => all.map((it) => Number(it.dataset.offset))")


class Records(ConsoleTest):
    def test_the_tail_counts_what_it_leaves_out_and_freezing_keeps_its_rows(self):
        self.server.create("fast", self.server.file_source("fast", "first\n"))
        self.wait_for_record("fast", "first")
        page, witness = self.open("topics/fast"), self.open("topics/fast")
        count, state = page.locator("#tail-count"), page.locator("#tail-state")
        self.server.append("fast", "second\nthird\n")
        expect(count).to_have_text("Showed 2 of 2 new offsets.")

        button(page, "Freeze").click()
        self.server.append("fast", "".join(f"line {number}\n" for number in range(3, 20_003)))
        expect(witness.locator("#records")).to_contain_text("line 20002")
        refreshes(witness)
        expect(state).to_have_text("Frozen.")
        self.assertEqual(offsets(page), [2, 1, 0])

        button(page, "Release").click()
        expect(count).to_have_text("Showed 52 of 20,002 new offsets.")
        self.assertEqual(offsets(page), list(range(20_002, 19_952, -1)))

        page.locator("#record-20000 summary").click()
        expect(state).to_have_text("Frozen.")
        expect(page.locator("#record-20000 pre")).to_have_text("line 20000")
        link(page, "fast-0@20000").click()
        expect(page.locator(".record pre")).to_have_text(["line 20000"])

    def test_the_tail_is_not_live_without_answers(self):
        self.server.create("stalled", self.server.file_source("stalled", "first\n"))
        self.wait_for_record("stalled", "first")
        self.tolerated.append("ERR_INTERNET_DISCONNECTED")
        page = self.open("topics/stalled")
        for is_offline, state in ((True, "Not live."), (False, "Live.")):
            page.context.set_offline(is_offline)
            expect(page.locator("#tail-state")).to_have_text(state)

    def test_search_says_what_it_read_and_continues(self):
        lines = "".join(f"{'needle & thread' if number % 10 == 0 else 'hay'} {number}\n" for number in range(600))
        self.server.create("stack", self.server.file_source("stack", lines))
        self.wait_for_record("stack", "hay 599")
        page = self.open("topics")
        page.get_by_label("Topic name").fill("sta")
        button(page, "Filter").click()
        link(page, "stack").click()
        page.get_by_label("Text in the key or value").fill("needle & thread")
        button(page, "Search").click()
        expect(page.locator("#range")).to_contain_text("Read offsets 0 to 499; the partition has 0 to 599.")
        self.assertEqual(offsets(page), list(range(0, 500, 10)))

        link(page, "Continue the search").click()
        expect(page.locator("#range")).to_contain_text("Read offsets 500 to 599")
        self.assertEqual(offsets(page), list(range(500, 600, 10)))
        expect(link(page, "Continue the search")).to_have_count(0)

        page.goto("topics/stack?q=pitchfork")
        expect(page.locator("#range")).to_contain_text(re.compile(r"0 to 599\.\s+No record in this range"))

    def test_markup_bidirectional_marks_and_large_numbers_are_shown_as_text(self):
        markup = "</pre><img src=x onerror=alert(1)><script>alert(2)</script>"
        shop = Shop("hostile").capture(self.server)
        page = self.open("topics/hostile")
        shop.sql(f"INSERT INTO orders VALUES ({2**53 + 1}, '{markup} abc\u202egpj.exe')")
        # The record arrives through the script first, and then with the page.
        for _ in range(2):
            record = page.locator(".record", has_text="onerror")
            record.locator("summary").click()
            expect(record.locator("pre")).to_contain_text(f"{markup} abc\\u{{202e}}gpj.exe")
            expect(record.locator("pre")).to_contain_text(f'"id": {2**53 + 1}')
            expect(page.locator("main img, main script")).to_have_count(0)
            self.assertNotIn("\u202e", page.content())
            page.reload()
        record.locator("summary").click()
        self.assert_accessible(page)

    def test_dead_letters_show_their_cause(self):
        self.server.create("mixed", self.server.file_source("mixed", '{"good": 1}\n'))
        self.server.create("sink", {
            "connector.class": "file-sink", "topics": "mixed", "file": str(self.server.files / "out"),
            "value.converter": "org.apache.kafka.connect.json.JsonConverter", "value.converter.schemas.enable": "false",
        })  # fmt: skip
        page = self.open("dead-letters")
        command = page.locator(".copy pre", has_text="highwater connector patch").inner_text()
        self.server.shell(command.replace("NAME", "sink"))
        queue = page.locator("#queue-sink")
        expect(queue).to_contain_text("No dead letters.")

        self.server.append("mixed", "<b>not JSON</b>\n")
        expect(queue).to_contain_text("1 dead letter.")
        [letter] = self.server.records("sink-dead")
        [cause] = [it["value"] for it in letter["headers"] if it["name"].endswith("exception.message")]
        expect(queue.locator("summary")).to_contain_text(cause[:100])
        queue.locator("summary").click()
        refreshes(page)
        expect(queue.locator("pre")).to_be_visible()
        expect(queue.locator("pre")).to_have_text("<b>not JSON</b>")
        self.assert_accessible(page)
