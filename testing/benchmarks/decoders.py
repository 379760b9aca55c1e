"""The two that `make bench-oracle` gives the same statements: Highwater's decoder and Debezium's."""

import os
import statistics
import subprocess

from testing.support import processes
from testing.support.paths import DEBEZIUM_SCRIPT

HERE = os.path.dirname(os.path.abspath(__file__))

# What is asked: to read each statement, and to make values of both its rows as well.
QUESTIONS = ("parse", "values")
# Rounds of each question before any that counts: Debezium's are steady after ten or so.
WARM = 25
ROUNDS = 15


class Decoder:
    """A process that goes through all statements as often as it is asked to."""

    def __init__(self, name, command, folder):
        self.name = name
        self.log = os.path.join(folder, f"{name}.log")
        self.child = processes.start(
            command, self.log, stdin=subprocess.PIPE, stdout=subprocess.PIPE, encoding="utf-8"
        )

    def ask(self, question):
        """What comes before the answer's last line, and the nanoseconds of CPU a statement that it says."""
        self.child.stdin.write(f"{question}\n")
        self.child.stdin.flush()
        rows = []
        for line in self.child.stdout:
            if line[0].isdigit():
                count, took = line.split()
                return rows, int(took) / int(count)
            rows.append(line)
        raise RuntimeError(f"{self.name} ended:\n{processes.tail_of(self.log)}")

    def stop(self):
        """Ends it."""
        self.child.stdin.close()
        self.child.stdout.close()
        processes.stop(self.child)


def highwater(binary, folder):
    """Highwater's: a statement becomes the two rows of its record, as JSON."""
    return Decoder("highwater", [binary, "decode"], folder)


def debezium(statements, folder):
    """Debezium's, with its defaults: a statement becomes the two rows of its record, as structs of Kafka Connect."""
    fetch = DEBEZIUM_SCRIPT
    answer = subprocess.run([fetch, "oracle"], check=True, stdout=subprocess.PIPE, encoding="utf-8").stdout
    with open(answer.strip(), encoding="utf-8") as file:
        classpath = file.read()
    program = os.path.join(HERE, "Decode.java")
    command = ["java", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", classpath, program, statements]
    return Decoder("debezium", command, folder)


def compare(ours, theirs):
    """Sees that both make the same values of every statement; returns of how many."""
    (rows, _), (others, _) = ours.ask("dump"), theirs.ask("dump")
    for row, other in zip(rows, others, strict=True):
        if row != other:
            raise RuntimeError(f"of the same statement, Highwater makes {row}and Debezium {other}")
    return len(rows)


def race(both):
    """Both by turns: nanoseconds of CPU a statement, the median of the rounds, by question and name."""
    took = {question: {each.name: [] for each in both} for question in QUESTIONS}
    for number in range(WARM + ROUNDS):
        for question in QUESTIONS:
            for each in both if number % 2 else both[::-1]:
                _, nanoseconds = each.ask(question)
                if number >= WARM:
                    took[question][each.name].append(nanoseconds)
    return {
        question: {name: statistics.median(rounds) for name, rounds in names.items()}
        for question, names in took.items()
    }
