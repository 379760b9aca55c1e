// Lets testing/e2e/libraries read a live table. It has the same interface as live_probe.py there.

import { createInterface } from "node:readline";
import { HighwaterError, LiveTable, type Row, stringifyExact } from "highwater-client";

const { where, accept_gaps: acceptGaps, ...given } = JSON.parse(process.argv[2] ?? "");
const matches = (row: Row) => Object.entries(where).every(([name, value]) => row[name] === value);
let calls = 0;

try {
  const onChange = () => calls++;
  const table = await LiveTable.open({ ...given, acceptGaps, maxBackoff: 0.1, where: where && matches, onChange });
  for await (const line of createInterface(process.stdin)) {
    const state = { name: table.name, rows: [...table], is_live: table.isLive, pos: table.status.committed, calls };
    console.log(stringifyExact(line === "next" ? state : table.get(...JSON.parse(line))));
  }
  await table.close();
} catch (error) {
  if (!(error instanceof HighwaterError)) throw error;
  process.stdout.write(`${JSON.stringify({ error: error.code, what: error.message })}\n`, () => process.exit(1));
}
