/** Bad beginnings of TLS, at a node of the attack's own that requires it, beside honest clients that speak it. */
import { join } from 'node:path';
import { connect, type KeyvalError } from '../../../src/index.ts';
import { LOGIN_TIMEOUT_MS } from '../../../src/protocol/limits.ts';
import { clientHello } from '../../../test/helpers/tls.ts';
import { Certificates } from '../../certificates.ts';
import { plainHosts } from '../../chaos/hosts.ts';
import { Load } from '../../chaos/load.ts';
import { ChaosNodes } from '../../chaos/nodes.ts';
import { type Attack, type AttackContext, HONEST_P99_MS, onEach, patience, pause, untilOver } from '../attack.ts';
import { randomBytes } from '../place.ts';
import { codeIn, hello, Wire } from '../wire.ts';

const PARTITIONS = 32;
const HONEST = { hosts: ['127.0.2.11'], keys: 100, loops: 100, rate: 500 } as const;
const WARM_UP_MS = 2000;
/** More than a node keeps without a login. */
const CROWD_MAX = 3000;

type Play = (context: AttackContext, address: string, certificates: Certificates) => Promise<void>;

function atOwnNode(name: string, does: string, play: Play): Attack {
  const run = async (context: AttackContext): Promise<void> => {
    const { port, tally, random } = context;
    using certificates = new Certificates();
    const { folder, args, options } = certificates;
    const address = `127.0.0.1:${port}`;
    await using nodes = await ChaosNodes.start({ hosts: plainHosts(['127.0.0.1'], port), folder, args, isNew: true });
    const task = { ...HONEST, endpoints: [address], seed: random.below(2 ** 32), history: join(folder, 'history') };
    await using load = await Load.start({ ...task, caFile: options.tlsCa }, PARTITIONS);
    await load.begin();
    await pause(WARM_UP_MS);
    await load.figures();
    await play(context, address, certificates);
    const { p99Ms, errors } = await load.figures();
    await load.rest();
    const honest = `honest p99 over TLS ${p99Ms.toFixed(1)} ms`;
    tally.notes.push(honest);
    tally.expect(p99Ms <= HONEST_P99_MS, honest);
    for (const text of [...errors.map(({ message }) => message), ...nodes.complaints]) tally.failed(text);
    tally.expect(nodes.up.length === 1, 'the node has ended');
    tally.expect(
      nodes.all.some((node) => node.logged(/KV_TLS/).length > 0),
      'the log names no refusal',
    );
  };
  return { name, does, timed: false, run };
}

const unfinished: Play = async ({ connections, random, tally }, address) => {
  const whole = await clientHello();
  const wires: Wire[] = [];
  await onEach(Array.from({ length: Math.min(connections, CROWD_MAX) }), 50, async () => {
    wires.push(await Wire.connect(address));
  });
  await onEach(wires, wires.length, async (wire) => {
    const cut = whole.subarray(0, 1 + random.below(whole.length - 1));
    tally.attempts += 1;
    wire.socket.removeAllListeners('data').resume(); // what comes back are no frames
    wire.send([whole, cut, Buffer.concat([cut, randomBytes(random, 64)])][random.below(3)] as Buffer);
    if (await wire.untilClosed(LOGIN_TIMEOUT_MS + patience.lateMs)) tally.dropped += 1;
    else tally.hung('an unfinished handshake stays open');
    wire.destroy();
  });
};

const refused: Play = async ({ seconds, tally }, address, { authority }) => {
  using foreign = new Certificates();
  const bad = [authority.client('expired', 0), foreign.authority.client('foreign', 1), authority.node(['other'], 1)];
  await pause(1000); // the first is valid in the second that it was made in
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
};

async function plainLogin(address: string): Promise<string> {
  const wire = await Wire.connect(address);
  const heard = await wire.request('HELO', 0, hello(), patience.hangMs);
  wire.destroy();
  return codeIn(heard);
}

export const handshakes: readonly Attack[] = [
  atOwnNode('tls-hellos', 'thousands of TLS hellos at once, whole, cut or damaged, then silence', unfinished),
  atOwnNode('tls-refused', 'plain text where TLS is required; expired, foreign and misused certificates', refused),
];
