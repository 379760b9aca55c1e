"""The direct copy from PostgreSQL and MariaDB into databases and lakes."""
