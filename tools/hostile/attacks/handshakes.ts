/**
 * Attacks with invalid TLS handshakes on a cluster that requires TLS, while well-behaved TLS clients continue to use
 * it.
 */

import { connect, type KeyvalError } from '../../../src/index.ts';
import { CertificateAuthority } from '../../../src/io/tls/certificate-authority.ts';
import { LOGIN_TIMEOUT_MS } from '../../../src/protocol/limits.ts';
import { clientHello } from '../../../test/helpers/tls.ts';
import { Certificates } from '../../certificates.ts';
import { forEachItem, runLoops } from '../../load.ts';
import { type Attack, patience, pause, randomBytes, untilOver } from '../attack.ts';
import { codeIn, hello, Wire } from '../wire.ts';

/** The maximum number of connections to open, which is more than a node allows before authentication. */
const CROWD_MAX = 3000;

const unfinished: Attack = {
  name: 'tls-hellos',
  does: 'sends thousands of complete, truncated or corrupted TLS hellos, and never finishes the handshakes',
  needsTls: true,
  async run({ connections, random, tally, nodes: [address = ''] }) {
    const intact = await clientHello();
    const wires: Wire[] = [];
    await runLoops({ loops: 50, count: Math.min(connections, CROWD_MAX) }, async () => {
      wires.push(await Wire.connect(address));
    });
    await forEachItem(wires, wires.length, async (wire) => {
      const cut = intact.subarray(0, 1 + random.below(intact.length - 1));
      tally.attempts += 1;
      wire.socket.removeAllListeners('data').resume(); // The node replies with TLS records, not with frames.
      wire.send([intact, cut, Buffer.concat([cut, randomBytes(random, 64)])][random.below(3)] as Buffer);
      if (await wire.untilClosed(LOGIN_TIMEOUT_MS + patience.lateMs)) tally.dropped += 1;
      else tally.hung('an unfinished handshake stays open');
      wire.destroy();
    });
  },
};

const refused: Attack = {
  name: 'tls-refused',
  does: 'connects without TLS, and with certificates that are expired, from another CA or meant for a node',
  needsTls: true,
  async run({ seconds, tally, nodes: [address = ''], authority: folder }) {
    const authority = CertificateAuthority.open(folder as string);
    using foreign = new Certificates();
    const bad = [authority.client('expired', 0), foreign.authority.client('foreign', 1), authority.node(['other'], 1)];
    // Wait for the "expired" certificate to expire. It was issued for 0 days, but is valid during its first second.
    await pause(1000);
    await untilOver(seconds, { atATime: 10, perSecond: 50 }, async (number) => {
      const pair = bad[number % (bad.length + 1)];
      const tls = pair && { caFile: authority.cert, certFile: pair.cert, keyFile: pair.key };
      const code = await (tls === undefined
        ? plainLogin(address)
        : connect(address, { tls }).then(
            (client) => client.close().then(() => 'WLCM'),
            (error: KeyvalError) => error.code,
          ));
      tally.attempts += 1;
      if (code === 'KV_TLS') tally.refused += 1;
      else tally.failed(`${pair?.cert ?? 'plain text'} was answered by ${code}`);
    });
  },
};

async function plainLogin(address: string): Promise<string> {
  const wire = await Wire.connect(address);
  const reply = await wire.request('HELO', 0, hello(), patience.hangMs);
  wire.destroy();
  return codeIn(reply);
}

export const handshakes: readonly Attack[] = [unfinished, refused];
