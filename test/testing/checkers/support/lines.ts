/** Writes test histories in the kvh/1 format, as a client would. */

/** One operation. By default it succeeds, uses the key `k` and has its own client. */
export interface Written {
  readonly f: string;
  readonly k?: string;
  readonly p?: string;
  readonly a?: object;
  readonly lvl?: string;
  readonly call: number;
  /** The time of the reply. It is omitted if there was no reply. */
  readonly ret?: number;
  readonly r?: 'ok' | 'fail' | 'unknown';
  readonly o?: object;
}

/** Returns the lines of a history: the meta line, then each operation's call and its reply, if any. IDs start at 1. */
export function linesOf(operations: readonly Written[], meta: object = {}): string[] {
  const lines = operations.flatMap((operation, i) => linesOfOne(operation, i + 1));
  return [JSON.stringify({ t: 'meta', fmt: 'kvh/1', ...meta }), ...lines];
}

function linesOfOne({ f, k, p, a, lvl, call, ret, r, o }: Written, id: number): string[] {
  const key = f === 'keepalive' || f === 'close' ? undefined : (k ?? 'k');
  const asked = JSON.stringify({ t: 'call', id, p: p ?? `c${id}`, ts: call, f, k: key, a, lvl });
  if (ret === undefined) return [asked];
  return [asked, JSON.stringify({ t: 'ret', id, ts: ret, r: r ?? 'ok', o })];
}
