"""The settings of a Django site whose database is at DATABASE_URL."""

import os
from urllib.parse import urlsplit

import pymysql

pymysql.install_as_MySQLdb()

URL = urlsplit(os.environ["DATABASE_URL"])
DATABASES = {
    "default": {
        "ENGINE": f"django.db.backends.{'postgresql' if URL.scheme == 'postgres' else 'mysql'}",
        "HOST": URL.hostname,
        "PORT": URL.port,
        "USER": URL.username,
        "PASSWORD": URL.password,
        "NAME": URL.path[1:],
    }
}
INSTALLED_APPS = ["django.contrib.contenttypes", "django.contrib.auth", "django.contrib.sessions", "shop"]
SECRET_KEY = "unused"
