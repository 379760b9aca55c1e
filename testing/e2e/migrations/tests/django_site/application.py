"""The queries of a Django application. `load` repeats them until its input ends, and `once` runs them one time.

Each round prints a line. The last line has the counts of the rows that the rounds have left.
"""

import select
import sys
import uuid
from decimal import Decimal

import django
from django.db import IntegrityError, connection, transaction
from django.db.migrations.loader import MigrationLoader
from django.db.models import Count, Sum
from django.utils import timezone

django.setup()
MODELS = MigrationLoader(connection).project_state().apps
User, Group = (MODELS.get_model("auth", name) for name in ("User", "Group"))
Customer, Invoice = (MODELS.get_model("shop", name) for name in ("Customer", "Invoice"))


def is_rejected(write):
    try:
        with transaction.atomic():
            write()
    except IntegrityError:
        return True
    return False


def run_round():
    """Leaves one user, one customer and two invoices."""
    name = uuid.uuid4().hex
    with transaction.atomic():
        group, _ = Group.objects.get_or_create(name="buyers")
        User.objects.create(username=name, is_staff=True).groups.add(group)
        kept, dropped = (Customer.objects.create(first_name="Zoë", is_active=flag) for flag in (True, False))
        kept.groups.add(group)
        for customer in (kept, kept, dropped):
            Invoice.objects.create(customer=customer, price=Decimal("1.25"), placed=timezone.now())
    dropped.delete()
    Invoice.objects.filter(customer=kept).update(status="paid")
    assert is_rejected(lambda: User.objects.create(username=name)), "a unique index is missing"
    assert is_rejected(lambda: Invoice.objects.create(customer_id=-1)), "a foreign key is missing"


def counts():
    paid = Invoice.objects.filter(status="paid", customer__is_active=True, customer__groups__name="buyers")
    totals = paid.aggregate(count=Count("id"), price=Sum("price"))
    users = User.objects.filter(is_staff=True, groups__name="buyers", date_joined__lte=timezone.now())
    return users.count(), Customer.objects.filter(first_name="Zoë").count(), totals["count"], totals["price"]


while True:
    run_round()
    print("round", flush=True)
    if sys.argv[1] == "once" or select.select([sys.stdin], [], [], 0.05)[0]:
        break
print(*counts())
