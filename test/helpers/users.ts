/**
 * Builds users files, and logs in as docs/internals/protocol.md describes, without using src/. All users have the same
 * password.
 */
import { createHmac, scryptSync } from 'node:crypto';
import type { UserEntry } from '../../src/node/access/users-document.ts';
import { hello, OWNER, text8 } from './bodies.ts';
import { describe, RawClient } from './raw-client.ts';

export const PASSWORD = 'sw\u00f6rd:fish@1,2';
export const SEED = 'what nobody could guess';

const hmac = (key: Uint8Array, text: string | Uint8Array): Buffer => createHmac('sha256', key).update(text).digest();
const salt = Buffer.alloc(16, 5);
const stretched = scryptSync(PASSWORD, salt, 32, { N: 32_768, r: 8, p: 1, maxmem: 2 ** 26 });
const clientKey = hmac(stretched, 'client key');
const storedKey = hmac(clientKey, 'stored key');
const parts = [salt, storedKey, hmac(stretched, 'node key')];

export const HASH: string = ['scrypt', ...parts.map((part) => part.toString('base64url'))].join(':');

export function usersText(users: readonly UserEntry[]): string {
  return JSON.stringify({ seed: SEED, users: users.map((user) => ({ passwordHash: HASH, ...user })) }, null, 2);
}

export function userHello(name: string, owner: Uint8Array = OWNER): Buffer {
  return Buffer.concat([hello({ flags: 2, owner }), text8(name)]);
}

export function userProof(helloBody: Buffer, challenge: Buffer): Uint8Array {
  return hmac(storedKey, Buffer.concat([helloBody, challenge])).map((byte, at) => byte ^ (clientKey[at] as number));
}

/** Logs in on a connection without direct routing, whose requests the node forwards. */
export async function rawUser(address: string, name: string, owner?: Uint8Array): Promise<RawClient> {
  const client = await RawClient.connect(address);
  const body = userHello(name, owner);
  const challenge = await client.request('HELO', 0, body);
  const welcome = await client.request('PROV', 0, userProof(body, challenge.body));
  if (welcome.opcode !== 'WLCM') throw new Error(`expected WLCM, got ${describe(welcome)}`);
  return client;
}
