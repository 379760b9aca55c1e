"""A long-lived client of a database that survives a rejected statement, also inside a transaction."""

import subprocess

from testing.e2e.verify.engines import ENVIRONMENT, Schema


class Session:
    def __init__(self, database: Schema) -> None:
        self.is_postgres = database.engine == "postgres"
        flags = ["-v", "ON_ERROR_STOP=0", "-v", "ON_ERROR_ROLLBACK=on"] if self.is_postgres else ["--force"]
        self.child = subprocess.Popen(
            database.client() + flags, env=ENVIRONMENT, text=True,
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
        )  # fmt: skip

    def query(self, sql: str) -> str:
        """Returns the output of statements, including their errors. In PostgreSQL they succeed or fail as one."""
        assert self.child.stdin and self.child.stdout
        script = sql.replace("; ", "\\; ") + ";\n\\echo done" if self.is_postgres else f"{sql};\nSELECT 'done';"
        print(script, file=self.child.stdin, flush=True)
        output = ""
        while (line := self.child.stdout.readline()) != "done\n":
            assert line, f"the database client ended: {output}"
            output += line
        return output

    def accepts(self, sql: str) -> bool:
        """Runs statements, and returns whether they succeeded. A syntax error is a fault of the test."""
        output = self.query(sql)
        assert "syntax error" not in output and "SQL syntax" not in output, f"{sql}: {output}"
        return "ERROR" not in output

    def close(self) -> None:
        self.child.communicate()
