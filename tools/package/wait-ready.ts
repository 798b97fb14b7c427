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

const USUAL_SECONDS = 30;
const AGAIN_MS = 200;
const ANSWER_MS = 2_000;

const [pid, ...options] = process.argv.slice(2);
process.exitCode = await waitReady(secondsToWait());

async function waitReady(seconds: number): Promise<number> {
  const deadline = performance.now() + seconds * 1000;
  const address = listenAddress(seconds * 1000 + ANSWER_MS);
  for (;;) {
    const obstacle = address === null ? 'its address is not known' : await obstacleAt(address);
    if (!existsSync(`/proc/${pid}`)) {
      console.error('keyval-node exited before it was ready; see its log for the cause');
      return 1;
    }
    if (obstacle === null) return 0;
    if (performance.now() >= deadline) {
      console.log(`keyval-node is not ready after ${seconds} s and is left running: ${obstacle}`);
      return 0;
    }
    await delay(AGAIN_MS);
  }
}

function secondsToWait(): number {
  const given = process.env.KEYVAL_READY_SECONDS ?? `${USUAL_SECONDS}`;
  if (/^\d{1,5}$/.test(given)) return Number(given);
  console.error(`KEYVAL_READY_SECONDS must be an integer from 0 to 99999, got '${given}'; using ${USUAL_SECONDS}`);
  return USUAL_SECONDS;
}

/** Null if the configuration is wrong, which the node reports itself, or a name server does not answer. */
function listenAddress(timeout: number): string | null {
  const { status, stdout } = spawnSync('/usr/bin/keyval-node', [...options, '--print-config'], { timeout });
  return status === 0 ? JSON.parse(`${stdout}`).listen : null;
}

/** Null when the node is ready. */
async function obstacleAt(address: string): Promise<string | null> {
  try {
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      const signal = AbortSignal.timeout(ANSWER_MS);
      get(`http://${address}/readyz`, { agent: false, signal }, resolve).on('error', reject);
    });
    const body = await text(response);
    return response.statusCode === 200 ? null : body.trim();
  } catch (error) {
    return (error as Error).message;
  }
}
