"""Runs Alembic's migrations on the database at DATABASE_URL."""

import os

import sqlalchemy
from alembic import context

DRIVERS = {"postgres": "postgresql+psycopg", "mysql": "mysql+pymysql"}

scheme, rest = os.environ["DATABASE_URL"].split(":", 1)
with sqlalchemy.create_engine(f"{DRIVERS[scheme]}:{rest}").connect() as connection:
    context.configure(connection=connection)
    with context.begin_transaction():
        context.run_migrations()
