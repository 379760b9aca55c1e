"""Follows the remedies of the Redis sink's errors."""

# suite: part=remedies/redis-sink full

from testing.e2e.destinations.destination_test import DestinationTest
from testing.e2e.keyed.redis_store import RedisStore


class Remedies(DestinationTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.store = RedisStore()
        cls.addClassCleanup(cls.store.stop)
        cls.url = cls.store.allowed_url(cls.store.port)
        cls.serve(f'worker.allowed_urls = ["{cls.url}"]')

    def setUp(self):
        super().setUp()
        self.store.erase()
        self.last_id = 0

    def config(self):
        quick = {"errors.retry.delay.max.ms": "300"}
        return super().config() | quick | {"connector.class": "RedisSink", "store.url": self.url}

    def insert(self, note):
        self.last_id += 1
        self.trail.insert("t", id=self.last_id, note=note)

    def delivered(self):
        return str(self.store.rows("t"))

    def set_server(self, name, value):
        return lambda: self.store.redis.call("CONFIG", "SET", name, value)

    def test_full_memory(self):
        self.start()
        self.set_server("maxmemory", 1)()
        self.insert("waiting")
        self.recover("REDIS_MEMORY_FULL", "raise maxmemory", self.set_server("maxmemory", 0))

    def test_an_eviction_policy(self):
        self.set_server("maxmemory-policy", "allkeys-lru")()
        self.create()
        self.recover("REDIS_SERVER_UNSUITABLE", "noeviction", self.set_server("maxmemory-policy", "noeviction"))

    def test_a_wrong_password(self):
        self.store.redis.call("ACL", "SETUSER", "feed", "on", ">right-s3cret", "~*", "+@all")
        self.create({"store.url": self.url.replace("//", "//feed@"), "store.password": "wrong-s3cret"})
        self.recover("REDIS_ACCESS_DENIED", "password", patch={"store.password": "right-s3cret"})

    def test_an_unreadable_record(self):
        self.start()
        self.produce(self.topic, "not JSON")
        self.recover("REDIS_REJECTED", patch={"errors.tolerance": "all"})

    def test_a_position_beyond_the_log(self):
        self.start()
        self.stop()
        self.move_offset(100)
        self.recover("REDIS_POSITION_LOST")
