"""Compares what a stream delivered and two sinks wrote with what a simulated ServiceNow committed. It never
de-duplicates. A poller owes each row's last state, not the ones between.

  transactions   commits of incidents that the user may see
  events         versions of them that the source saw and put into the topic
  missing        last states, and versions in the topic, that the client lacks; problems without a ticket; tickets
                 without a report
  duplicates     at the client, any repeat and any record that is no visible commit; in the topic, repeats beyond the
                 stated bound; second tickets of a problem
  out_of_order   records behind a later version of their row, behind a later (timestamp, sys_id) unless they were
                 committed late, or in another order than the topic's
  tables_equal   the mirror table holds the visible incidents
  server_kills, client_kills, kills_in_flight
                 as the demo wrote them down; in flight: a sink had just said that a create is at work
  reappended     identities (rule P4) that stand more than once in the topic, as kcat reads it
  reread         0: these are rows of snapshots, and the source makes none
  tickets        rows that the second sink created

The bound: after a start at the stored cursor, the rows of the overlap before it and one page behind it, once each.
"""

import bisect
import json
import re
import sys
from collections import Counter
from datetime import datetime

from testing.demos.compare import count_kills, count_reappended
from testing.demos.oracle.oracle_truth import read_lines
from testing.support.servicenow_instance import last_rows

PAGE, OVERLAP = 100, 2
LEAST_COMMITS, LEAST_SERVER_KILLS, LEAST_CLIENT_KILLS = 1000, 3, 2
SHOWN = 5
START = re.compile(r"^(\S+)Z .* task starts generation=(\w+) .*timestamp\W+([-0-9]+ [:0-9]+)\W+sys_id\W+(\w+)", re.M)


def seconds(text):
    """Of a time in UTC, since 1970."""
    return datetime.fromisoformat(text + "+00:00").timestamp()


def version(row):
    """Which version of which row it is."""
    return row["sys_id"], int(row["sys_mod_count"])


def cursor(row):
    """Its place in the source's order."""
    return seconds(row["sys_updated_on"]), row["sys_id"]


def filled(row):
    """Its cells that hold something."""
    return {column: value for column, value in row.items() if value}


def read_topic(folder):
    """(row, headers) of each record."""
    with open(f"{folder}/trail.txt", encoding="utf-8") as file:
        return [(json.loads(value)["after"], headers) for value, headers in (line.split("\t") for line in file)]


def beyond_the_bound(topic, log):
    """The repeats in the topic that no start explains. The server's log says when it started, and where."""
    own = [start for start in START.findall(log) if start[1] in topic[0][1]]
    if not own:
        raise ValueError("the server's log names no start at a stored offset: has its wording changed?")
    times, cursors = [seconds(start[0]) for start in own], [(seconds(start[2]), start[3]) for start in own]
    last_run, ahead = {}, Counter()
    for row, headers in topic:
        # The header is cut to whole milliseconds, and the log is not.
        run = bisect.bisect(times, (int(re.search(r"snow.extracted_at=(\d+)", headers)[1]) + 1) / 1000)
        if last_run.get(version(row)) == run:
            yield "duplicates", f"{version(row)} stands twice in the topic without a start between"
        elif version(row) in last_run:
            ahead[run] += cursor(row) > cursors[run - 1]
            if ahead[run] > PAGE or cursor(row)[0] <= cursors[run - 1][0] - OVERLAP:
                yield "duplicates", f"{version(row)} is repeated after a start at {cursors[run - 1]}"
        last_run[version(row)] = run


def of_the_client(rows, commits, places, owed):
    """What is wrong with the client's rows; `places` says where each version first stands in the topic."""
    came, counts, place, newest = set(), {}, -1, (0, "")
    for row in rows:
        key, count = version(row)
        if version(row) in came or filled(row) != commits.get(version(row)):
            yield "duplicates", f"{version(row)} came before, or is no visible commit"
            continue
        is_overtaken = cursor(row) < newest and row["category"] != "late"
        if is_overtaken or count < counts.get(key, 0) or places[key, count] < place:
            yield "out_of_order", version(row)
        came.add((key, count))
        counts[key], place, newest = count, places[key, count], max(newest, cursor(row))
    for lacking in (owed | places.keys()) - came:
        yield "missing", lacking


def of_the_tickets(history, reports):
    """Each problem has one ticket, and each ticket a report."""
    problems, tickets = (last_rows(history, table) for table in ("problem", "sc_task"))
    wanted, made = (Counter(row["correlation_id"] for row in rows.values()) for rows in (problems, tickets))
    yield from (("missing", f"the ticket of {problem}") for problem in wanted - made)
    yield from (("duplicates", f"a ticket of {problem}") for problem in (made - wanted).elements())
    reported = {report["request_body"]["correlation_id"] for report in reports}
    yield from (("missing", f"the report of {problem}") for problem in made.keys() - reported)


def content(rows):
    """Rows without the instance's own stamps."""
    return {key: {name: it for name, it in filled(row).items() if name[:4] != "sys_"} for key, row in rows.items()}


def compare(folder):
    """The counters of a recorded run as one object."""
    history = read_lines(folder, "history")
    history = [each for each in history if (each["table"], each["row"].get("category")) != ("incident", "secret")]
    commits = {version(commit["row"]): commit["row"] for commit in history if commit["table"] == "incident"}
    topic, incidents = read_topic(folder), last_rows(history, "incident")
    places = {version(row): place for place, (row, _) in reversed(list(enumerate(topic)))}
    rows = [line["record"]["after"] for line in read_lines(folder, "client")]
    with open(f"{folder}/server.log", encoding="utf-8") as log:
        wrong = list(beyond_the_bound(topic, log.read()))
    wrong += of_the_client(rows, commits, places, set(map(version, incidents.values())))
    wrong += of_the_tickets(history, read_lines(folder, "reports"))
    for counter, what in wrong[:SHOWN]:
        print(f"{counter}: {what}")
    counts = Counter(counter for counter, _ in wrong)
    return {
        "transactions": len(commits),
        "events": len(places),
        **{counter: counts[counter] for counter in ("missing", "duplicates", "out_of_order")},
        "tables_equal": content(incidents) == content(last_rows(history, "u_mirror")),
        **count_kills(f"{folder}/kills.jsonl"),
        "reappended": count_reappended(f"{folder}/trail.txt"),
        "reread": 0,
        "tickets": len(last_rows(history, "sc_task")),
    }


def is_good(counts):
    """Whether nothing is wrong, and enough happened to say so."""
    return (
        not (counts["missing"] or counts["duplicates"] or counts["out_of_order"])
        and all(counts[name] for name in ("tables_equal", "kills_in_flight", "reappended", "tickets"))
        and counts["transactions"] >= LEAST_COMMITS
        and counts["server_kills"] >= LEAST_SERVER_KILLS
        and counts["client_kills"] >= LEAST_CLIENT_KILLS
    )


def main():
    """Command line: servicenow_compare.py FOLDER."""
    counts = compare(sys.argv[1])
    print(json.dumps(counts, separators=(",", ":")))
    sys.exit(0 if is_good(counts) else 1)


if __name__ == "__main__":
    main()
