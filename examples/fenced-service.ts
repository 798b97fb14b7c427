/**
 * An HTTP service that rejects requests with an outdated fencing token, and its client. See docs/guide/fencing.md.
 * Needs Node.js 26 or newer.
 */
import { open, readFile, rename } from 'node:fs/promises';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import { dirname } from 'node:path';
import { text } from 'node:stream/consumers';
import type { Lock } from 'keyval';

interface Report {
  readonly token: bigint;
  readonly text: string;
}

/**
 * Creates a server that stores one report in `file`. PUT replaces the report and GET returns it. A request is rejected
 * with status 412 if its fencing token is lower than the highest token seen so far.
 */
export async function reportService(file: string): Promise<Server> {
  let report = await load(file);
  let highest = report.token;
  let last: Promise<unknown> = Promise.resolve();

  /** Records the token and saves `body`, unless it is null. Returns false if the token is outdated. */
  async function take(token: bigint, body: string | null): Promise<boolean> {
    if (token < highest) return false;
    const next = { token, text: body ?? report.text };
    highest = token; // Set this before saving, so that older tokens are rejected even if the save fails.
    if (body !== null || token > report.token) await save(file, next);
    report = next;
    return true;
  }

  async function answer(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const isPut = request.method === 'PUT';
    const body = isPut ? await text(request) : null;
    const header = request.headers['fencing-token'];
    if (header === undefined && !isPut) return void response.end(report.text);
    if (header === undefined) return void response.writeHead(428).end('Fencing-Token is missing\n');
    const token = tokenIn(String(header));
    if (token === null) return void response.writeHead(400).end('Fencing-Token is an unsigned 64-bit number\n');
    // Handle requests one at a time, so that no other request runs between the token check and the save.
    const taken = last.then(() => take(token, body));
    last = taken.catch(() => undefined);
    if (await taken) response.end(report.text);
    else response.writeHead(412).end(`token ${highest} was here\n`);
  }

  return createServer((request, response) => {
    answer(request, response).catch(() => (response.headersSent ? response.destroy() : response.writeHead(500).end()));
  });
}

/** Parses a fencing token as a bigint, because a Number cannot hold 64 bits exactly. Returns null if it is invalid. */
function tokenIn(header: string): bigint | null {
  const token = /^\d{1,20}$/.test(header) ? BigInt(header) : 2n ** 64n;
  return token < 2n ** 64n ? token : null;
}

async function load(file: string): Promise<Report> {
  try {
    const { token, text } = JSON.parse(await readFile(file, 'utf8'));
    return { token: BigInt(token), text };
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return { token: 0n, text: '' };
    throw error; // Starting without the saved token would let outdated lock holders write.
  }
}

/** Saves the token and the text atomically and durably, by syncing a temporary file and renaming it. */
async function save(file: string, { token, text }: Report): Promise<void> {
  await using next = await open(`${file}.next`, 'w');
  await next.writeFile(JSON.stringify({ token: String(token), text }));
  await next.sync();
  await rename(`${file}.next`, file);
  await using folder = await open(dirname(file));
  await folder.sync();
}

export class LateRequestError extends Error {}

/**
 * Writes `body` as the report, or reads the report if `body` is null, sending the lock's fencing token.
 * @throws LateRequestError if the service has seen a newer token.
 */
export async function asHolder(
  url: string,
  lock: Pick<Lock, 'token' | 'signal'>,
  body: string | null,
): Promise<string> {
  const { token, signal } = lock;
  const headers = { 'Fencing-Token': String(token) };
  const response = await fetch(url, { method: body === null ? 'GET' : 'PUT', headers, body, signal });
  const answer = await response.text();
  if (response.status === 412) throw new LateRequestError(answer.trim());
  if (!response.ok) throw new Error(`${response.status}: ${answer}`);
  return answer;
}
