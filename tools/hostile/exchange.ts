/**
 * Runs attacks that consist of many short connections. An `Exchange` describes what to send on one connection, how to
 * end it, and how the node must respond. A finite list of exchanges is run once, and an endless generator runs until
 * the time limit.
 */
import { type Attack, type AttackContext, onEach, patience, pause, untilOver } from './attack.ts';
import { codeIn, told, Wire } from './wire.ts';

export interface Exchange {
  readonly what: string;
  /** On a connection to the node, as a client that has logged in there, or on one to the node with a secret. */
  readonly as?: 'stranger' | 'client' | 'stranger to the secret';
  readonly bytes?: Uint8Array;
  /** Sends a byte a second instead of all at once. */
  readonly isSlow?: boolean;
  /** What is sent when the node asks for the proof that its nonce wants. */
  readonly proof?: (nonce: Buffer) => Uint8Array;
  /** How the attacker ends what it sends, if it does; behind a FIN it still reads. */
  readonly end?: 'FIN' | 'RST' | undefined;
  /** Exactly these answers must come, by opcode or code; `A|B`: either. */
  readonly answers?: readonly string[];
  /** Answers that may come where `answers` does not say; without it: any but KV_INTERNAL. */
  readonly allowed?: readonly string[];
  /** The node closes the connection, in this time. False: it stays. */
  readonly closesInMs?: number | false;
}

/** New connections a second: the node is to be asked much, not the machine's ports. */
const PER_SECOND = 200;
/** Of longer lists only a share may be tried. */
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
    await onEach(tried, Math.min(atATime, tried.length), (one) => exchange(context, one));
  };
  return { name, does, run };
}

export async function exchange(context: AttackContext, one: Exchange): Promise<void> {
  const { tally, nodes, guarded, random } = context;
  const { what, as = 'stranger', bytes = Buffer.alloc(0), end, answers, closesInMs = patience.hangMs } = one;
  const address = as === 'stranger to the secret' ? guarded : (nodes[0] as string);
  const wire = as === 'client' ? (await Wire.login(address)).wire : await Wire.connect(address);
  const codes: string[] = [];
  wire.onFrame = (heard): void => {
    codes.push(codeIn(heard));
    if (heard.opcode === 'CHAL' && one.proof !== undefined) wire.send(one.proof(heard.body));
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
  tally.expect(isRight(codes, one), `${what}: answered by ${codes.join(', ') || 'nothing'}; ${told(wire.failure)}`);
  if (wire.failure !== null) tally.refused += 1;
  else if (codes.length > 0) tally.answered += 1;
  else tally.dropped += 1;
}

function isRight(codes: readonly string[], { answers, allowed }: Exchange): boolean {
  if (answers !== undefined)
    return codes.length === answers.length && answers.every((either, at) => either.split('|').includes(`${codes[at]}`));
  return codes.every((code) => (allowed === undefined ? code !== 'KV_INTERNAL' : allowed.includes(code)));
}
