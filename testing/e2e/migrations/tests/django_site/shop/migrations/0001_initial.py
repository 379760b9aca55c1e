"""Creates customers and orders, beside the first versions of Django's own tables."""

from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [("auth", "0001_initial")]
    operations = [
        migrations.CreateModel(
            "Customer",
            [
                ("id", models.AutoField(primary_key=True)),
                ("first_name", models.CharField(max_length=20, null=True)),
                ("last_name", models.CharField(max_length=20, null=True)),
                ("zip", models.IntegerField(null=True)),
            ],
        ),
        migrations.CreateModel(
            "Order",
            [
                ("id", models.AutoField(primary_key=True)),
                ("customer", models.ForeignKey("shop.Customer", models.CASCADE, null=True)),
                ("price", models.IntegerField(null=True)),
                ("placed", models.DateTimeField(null=True)),
            ],
        ),
    ]
