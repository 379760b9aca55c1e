/** A JSON number that is not a safe integer. It keeps the digits that the source sent. */
export class Decimal {
  constructor(readonly text: string) {}

  toString(): string {
    return this.text;
  }

  /** `JSON.stringify` writes the digits as a string. `stringifyExact` writes them as a number. */
  toJSON(): string {
    return this.text;
  }

  /** Lets node-postgres take the value as a query parameter. */
  toPostgres(): string {
    return this.text;
  }
}

export type Json = null | boolean | number | string | Decimal | Json[] | JsonObject;
export type JsonObject = { [name: string]: Json | undefined };

export function isObject(value: unknown): value is JsonObject {
  return typeof value === "object" && value !== null && !Array.isArray(value) && !(value instanceof Decimal);
}

/** Returns a member of an object, or undefined. Inherited names such as `constructor` are not members. */
export function member(value: unknown, name: string): Json | undefined {
  return isObject(value) && Object.hasOwn(value, name) ? value[name] : undefined;
}

/** Returns a member of an object if it is a string. */
export function textOf(value: unknown, name: string): string | undefined {
  const text = member(value, name);
  return typeof text === "string" ? text : undefined;
}

/** Parses JSON. Safe integers become numbers, and all other numbers become `Decimal`s. */
export function parseExact(json: string): Json {
  // In older browsers, a reviver cannot see a number's digits. So the Nth inexact number is replaced with N.5 first.
  const decimals: Decimal[] = [];
  const token = /"|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?/g;
  let replaced = "";
  let copied = 0;
  for (let match = token.exec(json); match; match = token.exec(json)) {
    const [text] = match;
    if (text === '"') {
      token.lastIndex = endOfString(json, token.lastIndex);
    } else if (!Number.isSafeInteger(Number(text)) || String(Number(text)) !== text) {
      replaced += `${json.slice(copied, match.index)} ${decimals.push(new Decimal(text)) - 1}.5 `;
      copied = token.lastIndex;
    }
  }
  if (decimals.length === 0) return JSON.parse(json);
  return JSON.parse(replaced + json.slice(copied), (_, value) =>
    typeof value === "number" && !Number.isInteger(value) ? decimals[Math.floor(value)] : value,
  );
}

/** Returns the index after the closing quote. A regular expression would overflow its stack on millions of escapes. */
function endOfString(json: string, start: number): number {
  let index = start;
  while (index < json.length && json[index] !== '"') index += json[index] === "\\" ? 2 : 1;
  return index + 1;
}

/** Writes JSON in which each `Decimal` is a number. */
export function stringifyExact(value: unknown): string {
  if (value instanceof Decimal) return value.text;
  if (Array.isArray(value)) return `[${value.map(stringifyExact).join(",")}]`;
  if (!isObject(value)) return JSON.stringify(value ?? null);
  const members = Object.entries(value).map(([name, item]) => `${JSON.stringify(name)}:${stringifyExact(item)}`);
  return `{${members.join(",")}}`;
}
