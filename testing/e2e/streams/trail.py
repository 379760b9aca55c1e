"""A trail that a Kafka producer writes as a connector would, so that a proof knows every record."""

import json

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

# Transaction n is committed n seconds after 2020-01-01T00:00:00Z.
EPOCH = 1_577_836_800
LARGEST = 101_000_000
PATIENCE = 180


class Trail:
    """A new topic, and that of its tables beside it. `settings` are the topic's, `login` the client's."""

    def __init__(self, address, name, settings=None, login=None):
        self.name = name
        self.transactions = 0
        self.versions = {}
        self.failures = []
        self.client = {"bootstrap.servers": address, "log_level": 2} | (login or {})
        self.admin = AdminClient(self.client)
        config = {"max.message.bytes": LARGEST} | (settings or {})
        topics = [NewTopic(name, 1, config=config), NewTopic(f"{name}.schema", 1)]
        for made in self.admin.create_topics(topics).values():
            made.result(PATIENCE)
        self.connect()
        self.describe("orders", {"id": "number", "note": "string"})
        self.flush()

    def connect(self):
        """A new producer, as a connector has after a restart."""
        self.producer = Producer(self.client | {
            "enable.idempotence": True, "message.max.bytes": LARGEST, "delivery.report.only.error": True,
            "on_delivery": lambda error, _: self.failures.append(error),
        })  # fmt: skip

    def describe(self, table, columns):
        """The next version of a table; `columns` gives the JSON type by name."""
        self.versions[table] = self.versions.get(table, 0) + 1
        key = {"table": f"public.{table}", "version": self.versions[table]}
        types = {"number": "integer", "string": "text"}
        described = [
            {"name": name, "source_type": types[kind], "json_type": kind, "nullable": False, "key": name == "id"}
            for name, kind in columns.items()
        ]
        value = key | {"from_position": f"{self.transactions:016X}", "from_index": 0, "columns": described}
        self._produce(f"{self.name}.schema", json.dumps(value), key=json.dumps(key))

    def change(self, members, table="orders", index=0, last=True):
        """One change of a transaction; `members` is JSON text of its envelope."""
        number, count = self.transactions, f',"n":{index + 1}' if last else ""
        header = (
            f'{{"v":1,"g":"0000000000000007","lane":"pg","pos":"{number:016X}","i":{index},'
            f'"ct":{EPOCH + number}000000,"tv":{self.versions[table]},"xid":"{number}"{count}}}'
        )
        value = f'{{{members},"source":{{"name":"{self.name}","schema":"public","table":"{table}"}}}}'
        self._produce(self.name, value, headers=[("hw", header)])
        self.transactions += last

    def insert(self, row, **where):
        """A change that is a new row."""
        self.change(f'"op":"c","after":{json.dumps(row, ensure_ascii=False)}', **where)

    def write(self, ids, note="né €"):
        """An order for each id, each a transaction; they are in the log when this returns."""
        text = json.dumps(note, ensure_ascii=False)
        for number in ids:
            self.change(f'"op":"c","after":{{"id":{number},"note":{text}}}')
        self.flush()

    def flush(self):
        """Waits until the log has everything."""
        assert not self.producer.flush(PATIENCE) and not self.failures, f"not written: {self.failures[:1]}"

    def _produce(self, topic, value, **rest):
        try:
            self.producer.produce(topic, value, partition=0, **rest)
        except BufferError:
            self.flush()
            self.producer.produce(topic, value, partition=0, **rest)
