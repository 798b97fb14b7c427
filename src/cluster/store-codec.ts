/**
 * Encodes and decodes the durable store's part of the cluster map, and its commands, as JSON arrays. Fields appear in
 * the order in which map-store.ts declares them.
 */
import type { Revision } from '../base/revision.ts';
import type { JsonFields } from './json-fields.ts';
import {
  type Floor,
  FORKS_MAX,
  type InEpoch,
  type MapStore,
  type Source,
  STORE_KINDS,
  STORE_MODES,
  type StoreChoice,
  type StoreCommand,
} from './map-store.ts';
import { EPOCH_MAX, LOSS_SETTINGS, NODE_ID_MAX, PARTITIONS_MAX, SLOT_MAX, UNIX_MS_MAX } from './record-fields.ts';

/** The bits that encode a source's `isSalvaged` and `isComplete` flags in one array element. */
const SALVAGED = 1;
const COMPLETE = 2;
/** Takes the place of the mode while `isFilling` is set. */
const FILLING = 'filling';

export function itemsOfStore(store: MapStore | undefined): unknown[] {
  if (store === undefined) return [''];
  const partitions = store.partitions.map(({ durable, durableVersion, floor, source, askedAt, acceptsLoss, forks }) => {
    const forkItems = forks.map(({ epoch, operation, firstEpoch }) => [epoch, operation, firstEpoch]);
    return [
      durable,
      durableVersion,
      ...itemsOfFloor(floor),
      ...itemsOfSource(source),
      askedAt,
      Number(acceptsLoss),
      forkItems,
    ];
  });
  return [...itemsOfChoice(store), partitions];
}

export function readStore(fields: JsonFields): MapStore | null {
  const choice = readChoice(fields);
  if (choice === null) return null;
  const partitions = fields.records(PARTITIONS_MAX, (one) => ({
    durable: one.integers(NODE_ID_MAX, SLOT_MAX),
    durableVersion: one.integer(),
    floor: readFloor(one),
    source: readSource(one),
    askedAt: one.integer(EPOCH_MAX),
    acceptsLoss: one.flag(),
    forks: one.records(FORKS_MAX, (fork) => ({
      epoch: fork.integer(EPOCH_MAX),
      operation: fork.integer(EPOCH_MAX),
      firstEpoch: fork.integer(EPOCH_MAX),
    })),
  }));
  return { ...choice, partitions };
}

export function itemsOfStoreCommand(command: StoreCommand): unknown[] {
  const { kind } = command;
  switch (kind) {
    case 'use-store':
      return [kind, ...itemsOfChoice(command.choice), Number(command.adopts), command.onLoss, command.nowMs];
    case 'durable-sets':
      return [kind, itemsOfChanges(command.changes, ({ version, members }) => [version, members])];
    case 'floors':
      return [kind, itemsOfChanges(command.changes, ({ floor }) => itemsOfFloor(floor))];
    case 'load':
      return [
        kind,
        itemsOfChanges(command.changes, (one) => [one.slot, one.aboveEpoch, ...itemsOfSource(one.source)]),
        command.nowMs,
      ];
    case 'give-up-load':
      return [kind, itemsOfChanges(command.changes, () => []), command.nowMs];
    case 'ask-load':
      return [kind, itemsOfChanges(command.changes, () => []), Number(command.acceptsLoss)];
  }
}

/** Decodes the fields of a store command. Returns null if `kind` is not a store command. */
export function readStoreCommand(kind: StoreCommand['kind'], fields: JsonFields): StoreCommand | null {
  switch (kind) {
    case 'use-store':
      return {
        kind,
        choice: readChoice(fields),
        adopts: fields.flag(),
        onLoss: fields.choice(LOSS_SETTINGS),
        nowMs: fields.integer(UNIX_MS_MAX),
      };
    case 'durable-sets':
      return {
        kind,
        changes: readChanges(fields, (one) => ({
          version: one.integer(),
          members: one.integers(NODE_ID_MAX, SLOT_MAX),
        })),
      };
    case 'floors':
      return { kind, changes: readChanges(fields, (one) => ({ floor: readFloor(one) })) };
    case 'load': {
      const changes = readChanges(fields, (one) => ({
        slot: one.integer(SLOT_MAX),
        aboveEpoch: one.integer(EPOCH_MAX),
        source: readSource(one),
      }));
      return { kind, changes, nowMs: fields.integer(UNIX_MS_MAX) };
    }
    case 'give-up-load':
      return { kind, changes: readChanges(fields, () => ({})), nowMs: fields.integer(UNIX_MS_MAX) };
    case 'ask-load':
      return { kind, changes: readChanges(fields, () => ({})), acceptsLoss: fields.flag() };
    default:
      return null;
  }
}

function itemsOfChanges<T extends InEpoch>(changes: readonly T[], rest: (one: T) => unknown[]): unknown[] {
  return changes.map((one) => [one.partition, one.epoch, ...rest(one)]);
}

function readChanges<T>(fields: JsonFields, rest: (one: JsonFields) => T): (InEpoch & T)[] {
  return fields.records(PARTITIONS_MAX, (one) => ({
    partition: one.integer(PARTITIONS_MAX - 1),
    epoch: one.integer(EPOCH_MAX),
    ...rest(one),
  }));
}

function itemsOfChoice(choice: StoreChoice | null): unknown[] {
  return choice === null ? [''] : [choice.kind, choice.isFilling ? FILLING : choice.mode];
}

function readChoice(fields: JsonFields): StoreChoice | null {
  return fields.optional(() => {
    const kind = fields.choice(STORE_KINDS);
    const mode = fields.choice([...STORE_MODES, FILLING]);
    return mode === FILLING ? { kind, mode: 'behind', isFilling: true } : { kind, mode };
  });
}

function itemsOfFloor({ epoch, operation, logMs }: Floor): unknown[] {
  return [epoch, operation, logMs];
}

function readFloor(fields: JsonFields): Floor {
  const revision: Revision = { epoch: fields.integer(EPOCH_MAX), operation: fields.integer(EPOCH_MAX) };
  return { ...revision, logMs: fields.integer(UNIX_MS_MAX) };
}

function itemsOfSource(source: Source | null): unknown[] {
  return source === null
    ? ['']
    : [
        ...itemsOfFloor(source),
        source.untilUnixMs,
        source.missing,
        (source.isSalvaged ? SALVAGED : 0) | (source.isComplete ? COMPLETE : 0),
      ];
}

function readSourceFlags(fields: JsonFields): Pick<Source, 'isSalvaged' | 'isComplete'> {
  const flags = fields.integer(SALVAGED | COMPLETE);
  return { isSalvaged: (flags & SALVAGED) !== 0, ...((flags & COMPLETE) !== 0 && { isComplete: true }) };
}

function readSource(fields: JsonFields): Source | null {
  return fields.optional(() => ({
    ...readFloor(fields),
    untilUnixMs: fields.integer(UNIX_MS_MAX),
    missing: fields.integer(),
    ...readSourceFlags(fields),
  }));
}
