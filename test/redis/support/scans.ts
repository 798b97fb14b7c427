import type { RespClient } from '../../../tools/resp-client.ts';

/** Writes `count` keys with a prefix, and returns them in order. */
export async function fill(client: RespClient, prefix: string, count: number): Promise<string[]> {
  const keys = Array.from({ length: count }, (_, index) => prefix + `${index}`.padStart(5, '0'));
  await client.pipeline(...keys.map((key) => ['SET', key, 'v']));
  return keys;
}

/** Yields the pages of a scan whose calls go to each of the clients in turn. */
export async function* scanPages(clients: RespClient[], ...options: (string | number)[]): AsyncGenerator<string[]> {
  for (let [cursor, calls] = ['0', 0]; calls === 0 || cursor !== '0'; calls += 1) {
    const reply = await (clients[calls % clients.length] as RespClient).call('SCAN', cursor, ...options);
    if (!Array.isArray(reply)) throw new Error(`SCAN failed: ${reply}`);
    cursor = reply[0] as string;
    yield reply[1] as string[];
  }
}

export async function scanAll(clients: RespClient[], ...options: (string | number)[]): Promise<string[]> {
  const keys: string[] = [];
  for await (const page of scanPages(clients, ...options)) keys.push(...page);
  return keys;
}
