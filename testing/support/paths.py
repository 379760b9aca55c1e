"""The folders of the repository, and the scripts that install and start other servers."""

import os
from pathlib import Path

TESTING = Path(__file__).resolve().parents[1]
REPOSITORY = TESTING.parent

POSTGRES_SCRIPT = str(TESTING / "support/servers/postgres.sh")
MYSQL_SCRIPT = str(TESTING / "support/servers/mysql.sh")
REDIS_SCRIPT = str(TESTING / "support/servers/redis.sh")
TEMPLATE_SCRIPT = str(TESTING / "support/servers/template.sh")
KAFKA_SCRIPT = str(TESTING / "support/servers/kafka/kafka.sh")
KAFKA_LOGGING = str(TESTING / "support/servers/kafka/log4j2.properties")
DEBEZIUM_SCRIPT = str(TESTING / "support/servers/debezium/fetch.sh")


def target() -> str:
    """Returns the folder for everything that is built or downloaded."""
    return os.environ.get("CARGO_TARGET_DIR") or str(REPOSITORY / "target")
