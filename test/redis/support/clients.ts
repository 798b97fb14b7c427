import type { ExecutionContext } from 'ava';
import { RespClient } from '../../../tools/resp-client.ts';

/** Connects a Redis client, which is closed when the test ends. */
export async function redisClient(t: ExecutionContext, address: string): Promise<RespClient> {
  const client = await RespClient.connect(address);
  t.teardown(() => client[Symbol.dispose]());
  return client;
}

/** Sends each command, written as words, after the reply to the previous one, and returns the replies. */
export async function inTurn(client: RespClient, ...lines: string[]): Promise<unknown[]> {
  const replies = [];
  for (const line of lines) replies.push(await client.call(...line.split(' ')));
  return replies;
}

/** Sends all commands, written as words, in one packet, and returns the replies. */
export function pipelined(client: RespClient, ...lines: string[]): Promise<unknown[]> {
  return client.pipeline(...lines.map((line) => line.split(' ')));
}
