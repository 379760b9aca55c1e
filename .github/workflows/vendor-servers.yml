# Tests the sources that CI knows only from simulators. See docs/operations/test-real-servers.md.
name: Vendor servers

on:
  workflow_dispatch:
    inputs:
      oracle:
        description: Test Oracle Free
        type: boolean
        default: true
      sqlserver:
        description: Test SQL Server, and accept Microsoft's licence for its Developer edition
        type: boolean
      servicenow:
        description: Test the ServiceNow developer instance in the repository's secrets
        type: boolean

permissions:
  contents: read

jobs:
  test:
    name: ${{ matrix.server }}
    strategy:
      fail-fast: false
      matrix:
        server: [oracle, sqlserver, servicenow]
        exclude:
          - server: ${{ !inputs.oracle && 'oracle' || '' }}
          - server: ${{ !inputs.sqlserver && 'sqlserver' || '' }}
          - server: ${{ !inputs.servicenow && 'servicenow' || '' }}
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - name: Free disk space, and remove MySQL, which conflicts with MariaDB
        if: runner.environment == 'github-hosted'
        run: |
          sudo rm -rf /usr/local/lib/android /usr/local/.ghcup /usr/share/dotnet
          sudo apt-get purge -y 'mysql-server*' 'mysql-client*'
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/toolchains
      - if: matrix.server == 'oracle'
        run: make test-oracle-docker
      - if: matrix.server == 'sqlserver'
        run: make test-sqlserver-docker ACCEPT_EULA=Y
      - if: matrix.server == 'servicenow'
        # The output can contain the instance's rows, and a workflow's log can be public.
        run: |
          testing/support/install.sh servers
          make test-servicenow-server > "$RUNNER_TEMP/servicenow.log" 2>&1
        env:
          URL: ${{ secrets.SERVICENOW_URL }}
          SERVICENOW_USER: ${{ secrets.SERVICENOW_USER }}
          HW_SERVICENOW_PASSWORD: ${{ secrets.SERVICENOW_PASSWORD }}
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.server }}-report
          path: target/real-servers/
