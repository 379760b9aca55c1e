"""Uses a batch operation, which copies a table, drops the original and gives its name to the copy."""

import sqlalchemy as sa
from alembic import op

revision, down_revision = "3", "2"


def upgrade():
    with op.batch_alter_table("account", recreate="always") as batch:
        batch.alter_column("login", new_column_name="email", existing_type=sa.String(20))
    op.add_column("account", sa.Column("login", sa.Integer))
    op.rename_table("event", "history")


def downgrade():
    op.rename_table("history", "event")
    op.drop_column("account", "login")
    with op.batch_alter_table("account", recreate="always") as batch:
        batch.alter_column("email", new_column_name="login", existing_type=sa.String(20))
