// A cache: looks up each payment id on standard input, without a query to the database.

import { createInterface } from "node:readline";
import { LiveTable } from "highwater-client";

const { SERVER: server = "", CONSUMER: consumer = "" } = process.env;
const payments = await LiveTable.open({ server, stream: "shop", consumer, table: "public.payments" });
for await (const id of createInterface(process.stdin)) {
  console.log(payments.get(id)?.amount ?? "not found");
}
await payments.close();
