/** What tests of TLS send and wait for. */
import { Duplex } from 'node:stream';
import { setTimeout as delay } from 'node:timers/promises';
import { connect } from 'node:tls';

/** The first bytes of a client. */
export function clientHello(): Promise<Buffer> {
  return new Promise((resolve) => {
    connect({ socket: new Duplex({ read: () => undefined, write: (chunk) => resolve(chunk) }) });
  });
}

/** Nodes look at their files and dial each other in their own time. */
export async function eventually(isSo: () => boolean | Promise<boolean>): Promise<void> {
  while (!(await isSo())) await delay(50);
}
