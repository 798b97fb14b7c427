/** Bodies of the control plane: Raft, bootstrap, joining, proposals. */
import * as codec from '../../../src/protocol/control-codec.ts';
import { decodeRaftMessage, encodeRaftMessage, type RaftMessageType } from '../../../src/protocol/raft-codec.ts';
import { decodeVoteMessage, encodeVoteMessage, type VoteMessage } from '../../../src/protocol/vote-codec.ts';
import type { Message } from '../../../src/raft/messages.ts';
import { type BodyCodec, type Fields, type FieldValue, hex, textOf, unhex } from './layout.ts';

/** Returns the codec of a Raft message. The manifest stores `data` fields in hexadecimal. */
export function raft(type: RaftMessageType): BodyCodec {
  return {
    read: (body) => withoutType(shown(decodeRaftMessage(type, body)) as Fields),
    write: (writer, fields) => encodeRaftMessage(writer, { type, ...(meant(fields) as object) } as Message),
  };
}

function withoutType({ type: _, ...fields }: Fields): Fields {
  return fields;
}

/** Converts all byte arrays in a nested value to hexadecimal text. */
function shown(value: unknown): FieldValue {
  if (value instanceof Uint8Array) return hex(value);
  if (Array.isArray(value)) return value.map(shown) as FieldValue;
  if (typeof value !== 'object' || value === null) return value as FieldValue;
  return Object.fromEntries(Object.entries(value).map(([name, one]) => [name, shown(one)]));
}

function meant(value: FieldValue, name = ''): unknown {
  if (name === 'data') return unhex(value);
  if (Array.isArray(value)) return value.map((one: FieldValue) => meant(one));
  if (typeof value !== 'object') return value;
  return Object.fromEntries(Object.entries(value).map(([field, one]) => [field, meant(one, field)]));
}

/** Returns a decoder's result as fields. Throws if the decoder rejected the input. */
function sound<T extends object>(value: T | null): Fields {
  if (value === null) throw new Error('refused as malformed');
  return { ...value } as unknown as Fields;
}

/** Omits the fields that version 2 added if they have their default values. */
function asWritten(fields: object): Fields {
  const usual: Fields = { isMinAsked: false, isOnLossAsked: false, protocolVersion: 1 };
  return Object.fromEntries(
    Object.entries(fields).filter(([name, value]) => usual[name] !== value || value === undefined),
  );
}

export const bootstrapAsked: BodyCodec = {
  read: (body) => {
    const set = sound(codec.decodeBootstrapSet(body)) as unknown as codec.BootstrapSet;
    return { ...set, settings: asWritten(set.settings), founders: set.founders.map(asWritten) };
  },
  write: (writer, fields) => codec.encodeBootstrapSet(writer, fields as unknown as codec.BootstrapSet),
};

export const bootstrapAnswered: BodyCodec = {
  read: (body) => sound(codec.decodeBootstrapAnswer(body, 0, body.length)),
  write: (writer, fields) => codec.encodeBootstrapAnswer(writer, fields as unknown as codec.BootstrapAnswer),
};

export const founded: BodyCodec = {
  read: (body) => ({ clusterId: codec.decodeClusterId(body, 0, body.length) ?? 'malformed' }),
  write: (writer, fields) => codec.encodeClusterId(writer, textOf(fields, 'clusterId')),
};

export const joinAsked: BodyCodec = {
  read: (body) => asWritten(sound(codec.decodeFounder(body, 0, body.length))),
  write: (writer, fields) => codec.encodeFounder(writer, fields as unknown as codec.Founder),
};

export const voteTold: BodyCodec = {
  read: (body) => sound(decodeVoteMessage(body, 0, body.length)),
  write: (writer, fields) => encodeVoteMessage(writer, fields as unknown as VoteMessage),
};
