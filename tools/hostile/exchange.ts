/**
 * Runs attacks that consist of many short connections. An `Exchange` describes what to send on one connection, how to
 * end it, and how the node must respond. A finite list of exchanges is run once, and an endless generator runs until
 * the time limit.
 */
import { forEachItem } from '../load.ts';
import { type Attack, type AttackContext, patience, pause, untilOver } from './attack.ts';
import { codeIn, describeReply, Wire } from './wire.ts';

export interface Exchange {
  readonly what: string;
  /**
   * How to connect. `stranger`: to the cluster, without logging in. `client`: to the cluster, logged in.
   * `stranger to the secret`: to the standalone node that requires a secret, without logging in.
   */
  readonly as?: 'stranger' | 'client' | 'stranger to the secret';
  readonly bytes?: Uint8Array;
  /** If true, the bytes are sent at one per second. */
  readonly isSlow?: boolean;
  /** Returns the bytes to send in reply to the node's authentication challenge. */
  readonly proof?: (nonce: Buffer) => Uint8Array;
  /** How the attacker closes the connection after sending, if at all. After a FIN, it still reads replies. */
  readonly end?: 'FIN' | 'RST' | undefined;
  /** The exact sequence of expected replies, as opcodes or error codes. `A|B` accepts either. */
  readonly answers?: readonly string[];
  /** The replies that are accepted if `answers` is not set. The default is any reply except a KV_INTERNAL error. */
  readonly allowed?: readonly string[];
  /** The time within which the node must close the connection, or false if the connection stays open. */
  readonly closesInMs?: number | false;
}

/** The rate of new connections, which loads the node without exhausting the machine's ephemeral ports. */
const PER_SECOND = 200;
/** If an attack has at least this many test cases, only a random fraction (`share`) of them is run. */
const SHARED_FROM = 100;

export interface ExchangeAttack extends Pick<Attack, 'name' | 'does'> {
  readonly atATime?: number;
  make(context: AttackContext): Promise<readonly Exchange[] | (() => Exchange)>;
}

export function exchangeAttack({ name, does, atATime = 4, make }: ExchangeAttack): Attack {
  const run = async (context: AttackContext): Promise<void> => {
    const { seconds, random, share } = context;
    const source = await make(context);
    if (typeof source === 'function')
      return untilOver(seconds, { atATime, perSecond: PER_SECOND }, () => exchange(context, source()));
    const tried = source.length < SHARED_FROM ? source : source.filter(() => random.float() < share);
    await forEachItem(tried, atATime, (one) => exchange(context, one));
  };
  return { name, does, run };
}

export async function exchange(context: AttackContext, one: Exchange): Promise<void> {
  const { tally, nodes, guarded, random } = context;
  const { what, as = 'stranger', bytes = Buffer.alloc(0), end, answers, closesInMs = patience.hangMs } = one;
  const address = as === 'stranger to the secret' ? guarded : (nodes[0] as string);
  const wire = as === 'client' ? (await Wire.login(address)).wire : await Wire.connect(address);
  const codes: string[] = [];
  wire.onFrame = (reply): void => {
    codes.push(codeIn(reply));
    if (reply.opcode === 'CHAL' && one.proof !== undefined) wire.send(one.proof(reply.body));
  };
  tally.attempts += 1;
  let sent = 0;
  const drip = one.isSlow ? setInterval(() => wire.send(bytes.subarray(sent, ++sent)), 1000) : undefined;
  if (drip === undefined) wire.send(bytes);
  if (end === 'FIN') wire.socket.end();
  if (end === 'RST') {
    await pause(random.below(5));
    wire.reset();
  }
  const isOver = (): boolean => wire.closed || (closesInMs === false && codes.length >= (answers?.length ?? 0));
  if (!(await wire.until(isOver, closesInMs || patience.hangMs))) tally.hung(`${what}: not over after ${codes}`);
  clearInterval(drip);
  wire.destroy();
  tally.expect(
    isRight(codes, one),
    `${what}: answered by ${codes.join(', ') || 'nothing'}; ${describeReply(wire.failure)}`,
  );
  if (wire.failure !== null) tally.refused += 1;
  else if (codes.length > 0) tally.answered += 1;
  else tally.dropped += 1;
}

function isRight(codes: readonly string[], { answers, allowed }: Exchange): boolean {
  if (answers !== undefined)
    return codes.length === answers.length && answers.every((either, at) => either.split('|').includes(`${codes[at]}`));
  return codes.every((code) => (allowed === undefined ? code !== 'KV_INTERNAL' : allowed.includes(code)));
}
