# The servers of `make test-oracle-docker` and `make test-sqlserver-docker`, which choose the password.
# See docs/operations/test-real-servers.md. Docker chooses the ports.
name: highwater-real-servers

services:
  oracle:
    image: ${ORACLE_IMAGE:-gvenzl/oracle-free:23.26.3-slim-faststart}
    environment:
      ORACLE_PASSWORD: ${HW_ADMIN_PASSWORD:?}
    shm_size: 1g
    ports:
      - "127.0.0.1::1521"
    healthcheck:
      test: [CMD, healthcheck.sh]
      interval: 5s
      start_period: 10m

  sqlserver:
    image: ${SQLSERVER_IMAGE:-mcr.microsoft.com/mssql/server:2022-latest}
    platform: linux/amd64
    environment:
      ACCEPT_EULA: ${ACCEPT_EULA:-N}
      MSSQL_PID: Developer
      # The Agent runs the capture job.
      MSSQL_AGENT_ENABLED: "true"
      MSSQL_SA_PASSWORD: ${HW_ADMIN_PASSWORD:?}
      SQLCMDPASSWORD: ${HW_ADMIN_PASSWORD:?}
    ports:
      - "127.0.0.1::1433"
    healthcheck:
      # -C accepts the container's self-signed certificate.
      test: [CMD, /opt/mssql-tools18/bin/sqlcmd, -C, -b, -S, localhost, -U, sa, -Q, SELECT 1]
      interval: 5s
      start_period: 5m
