"""A Django site with django-allauth's accounts. Its arguments are a database's port and an action."""

import importlib
import sys
from typing import Any

PASSWORD = "a long password of 2 words"

urlpatterns: list[Any] = []


def configure(port: str, password: str) -> None:
    database = {"NAME": "bank", "USER": "app", "PASSWORD": password, "HOST": "127.0.0.1", "PORT": port}
    contributed = [f"django.contrib.{name}" for name in ("auth", "contenttypes", "sessions", "messages")]
    importlib.import_module("django.conf").settings.configure(
        SECRET_KEY="only for this test",
        ALLOWED_HOSTS=["testserver"],
        ROOT_URLCONF=__name__,
        DATABASES={"default": {"ENGINE": "django.db.backends.postgresql"} | database},
        INSTALLED_APPS=[*contributed, "allauth", "allauth.account"],
        MIDDLEWARE=[
            "django.contrib.sessions.middleware.SessionMiddleware",
            "django.contrib.auth.middleware.AuthenticationMiddleware",
            "django.contrib.messages.middleware.MessageMiddleware",
            "allauth.account.middleware.AccountMiddleware",
        ],
        TEMPLATES=[{"BACKEND": "django.template.backends.django.DjangoTemplates", "APP_DIRS": True}],
        AUTHENTICATION_BACKENDS=["allauth.account.auth_backends.AuthenticationBackend"],
        PASSWORD_HASHERS=["django.contrib.auth.hashers.MD5PasswordHasher"],
        ACCOUNT_LOGIN_METHODS={"email"},
        ACCOUNT_SIGNUP_FIELDS=["email*", "password1*"],
        ACCOUNT_EMAIL_VERIFICATION="none",
    )
    importlib.import_module("django").setup()
    urls = importlib.import_module("django.urls")
    urlpatterns.append(urls.path("accounts/", urls.include("allauth.urls")))


def submit(page: str, form: dict[str, str]) -> None:
    """Posts a form in a new session, and prints the id of the user whom that has logged in."""
    client = importlib.import_module("django.test").Client()
    client.post(f"/accounts/{page}/", form)
    print(client.session.get("_auth_user_id", "nobody"))


def main(port: str, password: str, *actions: str) -> None:
    configure(port, password)
    for action, _, email in (it.partition("=") for it in actions):
        if action == "migrate":
            importlib.import_module("django.core.management").call_command("migrate", verbosity=0)
        elif action == "signup":
            submit(action, {"email": email, "password1": PASSWORD})
        else:
            submit(action, {"login": email, "password": PASSWORD})


if __name__ == "__main__":
    main(*sys.argv[1:])
