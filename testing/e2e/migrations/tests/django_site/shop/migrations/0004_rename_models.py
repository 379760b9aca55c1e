"""Renames a table, reuses its name, and adds a table that relates two others."""

from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [("shop", "0003_alter_fields")]
    operations = [
        migrations.RenameModel("Order", "Invoice"),
        migrations.CreateModel(
            "Order", [("id", models.BigAutoField(primary_key=True)), ("note", models.TextField(null=True))]
        ),
        migrations.AddField("Customer", "groups", models.ManyToManyField("auth.Group")),
    ]
