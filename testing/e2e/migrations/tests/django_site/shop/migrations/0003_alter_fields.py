"""Swaps two columns, changes types, and adds columns whose defaults Django removes again."""

from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [("shop", "0002_price_in_cents")]
    operations = [
        migrations.RenameField("Customer", "first_name", "name"),
        migrations.RenameField("Customer", "last_name", "first_name"),
        migrations.RenameField("Customer", "name", "last_name"),
        migrations.AlterField("Customer", "zip", models.CharField(max_length=10, null=True)),
        migrations.AlterField("Customer", "id", models.BigAutoField(primary_key=True)),
        migrations.AddField("Customer", "is_active", models.BooleanField(default=True)),
        migrations.AddField("Order", "status", models.CharField(max_length=10, default="open")),
        migrations.AlterField("Order", "price", models.DecimalField(max_digits=14, decimal_places=2, null=True)),
    ]
