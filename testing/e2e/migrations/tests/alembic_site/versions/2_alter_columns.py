"""Renames a key column, reuses a column's name, rounds a decimal, and turns text into numbers."""

import sqlalchemy as sa
from alembic import op

revision, down_revision = "2", "1"


def upgrade():
    op.alter_column("event", "id", new_column_name="number", existing_type=sa.Integer, existing_nullable=False)
    op.alter_column("event", "seen", new_column_name="created", existing_type=sa.DateTime)
    op.add_column("event", sa.Column("seen", sa.Integer, nullable=False, server_default="7"))
    op.alter_column("event", "code", type_=sa.Integer, postgresql_using="code::integer")
    op.alter_column("account", "balance", type_=sa.Numeric(12, 0))


def downgrade():
    op.alter_column("account", "balance", type_=sa.Numeric(12, 2))
    op.alter_column("event", "code", type_=sa.String(20))
    op.drop_column("event", "seen")
    op.alter_column("event", "created", new_column_name="seen", existing_type=sa.DateTime)
    op.alter_column("event", "number", new_column_name="id", existing_type=sa.Integer, existing_nullable=False)
