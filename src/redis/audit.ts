/** Adds the writes of Redis clients to the audit trail. A unit may run several times, so it is logged when it ends. */
import type { Actor } from '../node/audit/audit-trail.ts';
import { type Call, rightsOf } from './commands/command.ts';
import type { Connection } from './connection.ts';
import { bytesOf } from './execution/native-keys.ts';
import type { Unit } from './execution/unit.ts';
import { NULL_ARRAY, textOfBytes } from './reply.ts';

/** The audited keys that each script has written in its latest run. */
const scriptWrites: WeakMap<Call, Set<string>> = new WeakMap();

export function actorOf({ user, remoteAddress, name }: Connection): Actor {
  return { user, address: remoteAddress, protocol: 'redis', client: textOfBytes(name) };
}

/** Makes a unit log its writes when it ends, unless a watched key has prevented it from running. */
export function auditUnit(connection: Connection, unit: Unit): void {
  if (unit.effect === 'read') return;
  const { audit } = connection.gateway.node.context;
  const actor = actorOf(connection);
  const { onEnded, calls } = unit;
  const recordAndEnd: typeof onEnded = (outcome) => {
    // A waiting BLPOP polls its lists.
    const isEmptyPop =
      calls.length === 1 && calls[0]?.command.name === 'blpop' && Array.isArray(outcome) && outcome[0] === NULL_ARRAY;
    for (const call of outcome === null || isEmptyPop ? [] : calls) {
      const keys = call.command.effect === 'script' ? (scriptWrites.get(call) ?? []) : writtenKeysOf(call);
      for (const key of keys) audit.recordWrite(actor, call.command.name, bytesOf(key));
    }
    onEnded(outcome);
  };
  unit.onEnded = recordAndEnd;
}

/** Discards the writes of a script's previous run. */
export function onScriptStart(script: Call): void {
  scriptWrites.set(script, new Set());
}

export function onScriptCall(script: Call, call: Call): void {
  const { audit } = script.connection.gateway.node.context;
  for (const key of writtenKeysOf(call)) if (audit.covers(bytesOf(key))) scriptWrites.get(script)?.add(key);
}

function writtenKeysOf(call: Call): string[] {
  const rights = rightsOf(call);
  return call.keys.filter((_, at) => (call.command.rightsOfKey?.(at) ?? rights).includes('write'));
}
