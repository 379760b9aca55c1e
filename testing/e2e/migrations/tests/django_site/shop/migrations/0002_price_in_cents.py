"""Fills a new column, drops the old one, and gives its name to the new one."""

from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [("shop", "0001_initial")]
    # PostgreSQL cannot alter a table in a transaction that has pending foreign key checks on it.
    atomic = False
    operations = [
        migrations.AddField("Order", "cents", models.BigIntegerField(null=True)),
        migrations.RunSQL("UPDATE shop_order SET cents = price * 100", "UPDATE shop_order SET price = cents / 100"),
        migrations.RemoveField("Order", "price"),
        migrations.RenameField("Order", "cents", "price"),
    ]
