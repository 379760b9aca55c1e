"""Tests the SQL Server source against the simulator. Only `check.py` may name a real server."""

# suite: part=sqlserver full packages=pymssql==2.6.1,confluent-kafka==2.16.2 env=HW_SQLSERVER_URL=
