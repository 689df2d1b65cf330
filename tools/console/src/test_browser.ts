/** What the tested modules need of a browser. Requests are recorded and succeed. */

import type { Session } from "./session/session";

export interface SentRequest {
  url: string;
  method: string;
  headers: Record<string, string>;
  body?: unknown;
}

export const sent: SentRequest[] = [];

function storage() {
  const stored = new Map<string, string>();
  return {
    getItem: (name: string) => stored.get(name) ?? null,
    setItem: (name: string, value: string) => stored.set(name, value),
    removeItem: (name: string) => stored.delete(name),
  };
}

const browser = {
  location: { host: "node1:9000", origin: "http://node1:9000" },
  sessionStorage: storage(),
  localStorage: storage(),
  fetch: async (url: string, options: Omit<SentRequest, "url">) => {
    sent.push({ url, ...options });
    return new Response("");
  },
};
for (const [name, value] of Object.entries(browser)) Object.defineProperty(globalThis, name, { value });

export function sessionOf(userName: string): Session {
  return {
    credentials: { accessKey: userName, secretKey: "secret" },
    region: "us-east-1",
    clockOffsetMs: 0,
    userName,
    account: "000000000000",
    expiresUnixMs: Date.now() + 3_600_000,
  };
}
