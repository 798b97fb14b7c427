import { deepStrictEqual as equal } from 'node:assert';
import { mock } from 'node:test';
import test from 'ava';
import { type CollectionType, type Element, hashOfMember, Packed, pack } from '../../../src/base/packed.ts';
import { ABSENT } from '../../../src/client/transactions/attempt.ts';
import { AtomicKind, TTL_BYTES } from '../../../src/protocol/atomic-codec.ts';
import { buildPatched, hasValidParts } from '../../../src/protocol/patch-codec.ts';
import { Collection } from '../../../src/redis/execution/collection.ts';
import { type Change, Overlay, stepOfChange } from '../../../src/redis/execution/overlay.ts';

import fc from '../../helpers/fast-check.ts';

function overlayOf(value: Uint8Array): Overlay {
  return new Overlay({ entryOf: () => ({ ...ABSENT, revision: 1n, value, size: value.length }) }, 0);
}

/** Returns the value that the overlay's commit builds from `old`, or null if it deletes the key. */
function committed(overlay: Overlay, old: Uint8Array): Uint8Array | null {
  const change = overlay.changes.get('k');
  if (change === undefined) return old;
  const { kind, argument } = stepOfChange('k', change);
  if (kind === AtomicKind.remove) return null;
  if (kind !== AtomicKind.patch) return new Uint8Array(argument);
  const patch = Buffer.concat([new Uint8Array(TTL_BYTES), argument]);
  const built = new Uint8Array(overlay.storedSizeOf('k'));
  equal(hasValidParts(patch, 0, patch.length), true);
  buildPatched(patch, 0, patch.length, old, 0, built);
  return built;
}

function normalized(type: CollectionType, elements: Element[]): Element[] {
  if (elements.length === 0) return [];
  const packed = new Packed(type, pack(type, elements));
  return Array.from({ length: packed.length }, (_, index) => packed.elementAt(index));
}

/** Returns two members with the same hash. */
function findCollision(): [string, string] {
  const seen = new Map<number, string>();
  for (let at = 0; ; at += 1) {
    const member = `member ${at}`;
    const other = seen.get(hashOfMember(member));
    if (other !== undefined) return [other, member];
    seen.set(hashOfMember(member), member);
  }
}

const COLLIDING = findCollision();
/** The long members are at the limits of a length prefix and of the buffer for hashing. */
const RARE_MEMBERS = [...COLLIDING, '', '\xff\0', ...[127, 128, 1022, 1023].map((length) => 'x'.repeat(length))];
const anyMember = fc.oneof(
  { arbitrary: fc.nat(70).map(String), weight: 20 },
  { arbitrary: fc.constantFrom(...RARE_MEMBERS), weight: 1 },
);
const element = fc.record({ member: anyMember, value: fc.string(), score: fc.nat(4) });
const elements = fc.array(element, { minLength: 1, maxLength: 60, size: 'max' });
const action = fc.constantFrom('put', 'put', 'remove', 'cut', 'delete', 'copy', 'expire', 'savepoint', 'rollback');
const fewElements = fc.array(element, { minLength: 1, maxLength: 2 });
const steps = fc.array(fc.tuple(action, fc.oneof(elements, fewElements), fc.nat(30)), { maxLength: 20, size: 'max' });

for (const type of ['hash', 'list', 'set', 'zset'] as const)
  test.serial(`Y6, Y7: edits, savepoints, patches and derived indexes of a ${type} agree with an array`, async (t) => {
    const property = fc.property(elements, steps, (initial, all) => {
      const old = pack(type, initial);
      const overlay = overlayOf(old);
      let model = normalized(type, initial);
      let saved = { model, rollBack: overlay.savepoint() };
      for (const [name, given, number] of all) {
        const collection = overlay.open('k', type);
        const [members, at] = [given.map(({ member }) => member), Math.min(number, model.length)];
        if (name === 'put') {
          if (type === 'list') collection.splice(at, 0, given);
          else collection.put(given.flatMap((one) => normalized(type, [one])));
          model = normalized(type, model.toSpliced(type === 'list' ? at : model.length, 0, ...given));
        } else if (name === 'remove') {
          if (type === 'list')
            collection.removeAt(model.flatMap(({ member }, index) => (members.includes(member) ? [index] : [])));
          else collection.remove(members);
          model = model.filter(({ member }) => !members.includes(member));
        } else if (name === 'cut') {
          collection.splice(at, 5);
          model = model.toSpliced(at, 5);
        }
        overlay.save('k', collection);
        if (name === 'delete' && overlay.delete('k')) model = [];
        else if (name === 'copy' && model.length > 0) overlay.copy('k', 'k');
        else if (name === 'expire' && model.length > 0) overlay.expire('k', 1000);
        else if (name === 'savepoint') saved = { model, rollBack: overlay.savepoint() };
        else if (name === 'rollback') {
          saved.rollBack();
          model = saved.model;
        }
        equal(committed(overlay, old), model.length === 0 ? null : pack(type, model));
        const changed = overlay.changes.get('k')?.value;
        if (changed instanceof Collection) {
          const { offsets, hashes } = new Packed(type, pack(type, model));
          equal(changed.toIndex(), { offsets, hashes });
        }
        if (type !== 'list')
          equal(
            overlay.open('k', type).get(`${number}`),
            model.find(({ member }) => member === `${number}`),
          );
      }
    });
    await t.notThrowsAsync(() => fc.assert(property, { numRuns: 150 }));
  });

test.serial('Y6: members with the same hash are distinct, and many searches for one share a map', (t) => {
  const [first, second] = COLLIDING;
  const old = pack('hash', [
    ...Array.from({ length: 20 }, (_, at) => ({ member: `${at}` })),
    { member: first, value: '1' },
  ]);
  const hash = overlayOf(old).open('k', 'hash');
  const compare = mock.method(hash, 'hasMemberAt');
  for (let count = 0; count < 100; count += 1) t.false(hash.has(second));
  t.is(compare.mock.callCount(), 1);
  t.is(hash.put([{ member: second, value: '2' }]), 1);
  const both = hash.toBytes();
  t.is(overlayOf(both).open('k', 'hash').get(first)?.value, '1');
  t.is(overlayOf(both).open('k', 'hash').get(second)?.value, '2');
});

test.serial('Y6, Y7: one edit gives a short patch, and many edits do not each walk the collection', (t) => {
  const many = Array.from({ length: 20_000 }, (_, at) => ({ member: `${at}`, value: 'v', score: at }));
  for (const type of ['hash', 'set', 'zset'] as const) {
    const overlay = overlayOf(pack(type, many));
    const collection = overlay.open('k', type);
    collection.remove(['5000']);
    overlay.save('k', collection);
    t.is(stepOfChange('k', overlay.changes.get('k') as Change).argument.length, 32);
    let comparisons = 0;
    const hasMemberAt = collection.hasMemberAt.bind(collection);
    collection.hasMemberAt = (index, member) => ++comparisons > 0 && hasMemberAt(index, member);
    const splice = mock.method(collection, 'splice');
    t.is(
      collection.put(
        normalized(
          type,
          many.map((one) => ({ ...one, member: `${one.score + 10_000}` })),
        ),
      ),
      10_000,
    );
    t.true(comparisons < 20 * many.length && splice.mock.callCount() <= 1);
  }
});

test.serial('Y7: removing every second short element gives a patch that fits a transaction', (t) => {
  const old = pack('list', new Array(500_000).fill({ member: '' }));
  const overlay = overlayOf(old);
  const list = overlay.open('k', 'list');
  list.removeAt([...list.members().keys()].filter((index) => index % 2 === 0));
  overlay.save('k', list);
  const { kind, argument } = stepOfChange('k', overlay.changes.get('k') as Change);
  t.true(kind === AtomicKind.patch && argument.length < old.length);
});
