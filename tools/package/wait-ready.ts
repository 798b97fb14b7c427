/**
 * `wait-ready.js PID OPTION…`: waits until the node with this process ID and these options reports ready on /readyz.
 * The systemd unit and the init script run it at startup. It fails only if the node exits. A node that is not ready in
 * time is left running, because its peers may not be started until this command returns.
 */
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { get, type IncomingMessage } from 'node:http';
import { text } from 'node:stream/consumers';
import { setTimeout as delay } from 'node:timers/promises';

const DEFAULT_SECONDS = 30;
const RETRY_MS = 200;
const TIMEOUT_MS = 2_000;

const [pid, ...options] = process.argv.slice(2);
process.exitCode = await waitReady(secondsToWait());

async function waitReady(seconds: number): Promise<number> {
  const deadline = performance.now() + seconds * 1000;
  const address = listenAddress(seconds * 1000 + TIMEOUT_MS);
  for (;;) {
    const reason = address === null ? 'its address is not known' : await whyNotReady(address);
    if (!existsSync(`/proc/${pid}`)) {
      console.error('keyval-node exited before it was ready; see its log for the cause');
      return 1;
    }
    if (reason === null) return 0;
    if (performance.now() >= deadline) {
      console.log(`keyval-node is not ready after ${seconds} s and is left running: ${reason}`);
      return 0;
    }
    await delay(RETRY_MS);
  }
}

function secondsToWait(): number {
  const given = process.env.KEYVAL_READY_SECONDS ?? `${DEFAULT_SECONDS}`;
  if (/^\d{1,5}$/.test(given)) return Number(given);
  console.error(`KEYVAL_READY_SECONDS must be an integer from 0 to 99999, got '${given}'; using ${DEFAULT_SECONDS}`);
  return DEFAULT_SECONDS;
}

/** Returns the node's listen address, or null if its configuration is invalid or a DNS lookup times out. */
function listenAddress(timeout: number): string | null {
  const { status, stdout } = spawnSync('/usr/bin/keyval-node', [...options, '--print-config'], { timeout });
  return status === 0 ? JSON.parse(`${stdout}`).listen : null;
}

/** Returns the reason why the node is not ready, or null if it is. */
async function whyNotReady(address: string): Promise<string | null> {
  try {
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      const signal = AbortSignal.timeout(TIMEOUT_MS);
      get(`http://${address}/readyz`, { agent: false, signal }, resolve).on('error', reject);
    });
    const body = await text(response);
    return response.statusCode === 200 ? null : body.trim();
  } catch (error) {
    return (error as Error).message;
  }
}
