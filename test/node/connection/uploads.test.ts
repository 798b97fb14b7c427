import test, { type ExecutionContext } from 'ava';
import type { KeyvalError } from '../../../src/errors.ts';
import { Uploads } from '../../../src/node/connection/uploads.ts';
import { VALUE_BYTES_MAX } from '../../../src/protocol/limits.ts';
import { upload } from '../../helpers/bodies.ts';
import fc from '../../helpers/fast-check.ts';

function newUploads(limit = 4, reserve: (bytes: number) => boolean = () => true): Uploads {
  return new Uploads(limit, reserve);
}

/** Passes one chunk to `uploads`, surrounded by unrelated bytes. */
function piece(uploads: Uploads, number: number, total: number, offset: number, bytes: Uint8Array): boolean {
  const framed = Buffer.concat([Buffer.from('...'), upload(number, total, offset, bytes), Buffer.from('.')]);
  return uploads.receive(framed, 3, framed.length - 1);
}

function refuses(t: ExecutionContext, code: KeyvalError['code'], run: () => unknown): void {
  t.is(t.throws<KeyvalError>(run)?.code, code);
}

test('the chunks of an upload are joined into one value, which the node can take out of the upload buffer only once', (t) => {
  const uploads = newUploads();
  t.false(piece(uploads, 9, 8, 0, Buffer.from('one')));
  t.is(uploads.take(9), null);
  t.false(piece(uploads, 9, 8, 3, Buffer.from('two')));
  t.true(piece(uploads, 9, 8, 6, Buffer.from('34')));
  t.is(Buffer.from(uploads.take(9) as Uint8Array).toString(), 'onetwo34');
  t.is(uploads.take(9), null);
});

test('the declared size of an upload counts as used memory until the upload is retrieved or dropped', (t) => {
  const uploads = newUploads();
  piece(uploads, 1, 100, 0, Buffer.alloc(10));
  piece(uploads, 2, 50, 0, Buffer.alloc(50));
  t.is(uploads.bytes, 150);
  uploads.take(2);
  t.is(uploads.bytes, 100);
  uploads.drop(1);
  uploads.drop(1);
  t.is(uploads.bytes, 0);
  piece(uploads, 1, 100, 0, Buffer.alloc(10));
  uploads.clear();
  t.is(uploads.bytes, 0);
  t.is(uploads.take(1), null);
});

test('restarting an upload discards its previous chunks', (t) => {
  const uploads = newUploads();
  piece(uploads, 1, 100, 0, Buffer.alloc(10));
  t.true(piece(uploads, 1, 3, 0, Buffer.from('new')));
  t.is(uploads.bytes, 3);
  t.is(Buffer.from(uploads.take(1) as Uint8Array).toString(), 'new');
});

test('an empty upload is complete immediately', (t) => {
  const uploads = newUploads();
  t.true(piece(uploads, 1, 0, 0, Buffer.alloc(0)));
  t.is(uploads.take(1)?.length, 0);
});

test('an upload chunk is rejected if its offset, size or upload ID does not match the upload in progress', (t) => {
  const uploads = newUploads();
  refuses(t, 'KV_BAD_REQUEST', () => piece(uploads, 1, 8, 3, Buffer.from('x')));
  piece(uploads, 1, 8, 0, Buffer.from('one'));
  refuses(t, 'KV_BAD_REQUEST', () => piece(uploads, 1, 8, 4, Buffer.from('x')));
  refuses(t, 'KV_BAD_REQUEST', () => piece(uploads, 1, 8, 2, Buffer.from('x')));
  refuses(t, 'KV_BAD_REQUEST', () => piece(uploads, 1, 9, 3, Buffer.from('x')));
  refuses(t, 'KV_BAD_REQUEST', () => piece(uploads, 1, 8, 3, Buffer.alloc(6)));
  refuses(t, 'KV_BAD_REQUEST', () => piece(uploads, 2, 8, 3, Buffer.from('x')));
  t.true(piece(uploads, 1, 8, 3, Buffer.alloc(5)));
});

test('a truncated upload frame is rejected', (t) => {
  const bytes = upload(1, 8, 0, Buffer.alloc(8));
  for (let end = 0; end < 12; end += 1) refuses(t, 'KV_BAD_REQUEST', () => newUploads().receive(bytes, 0, end));
});

test('an upload above the value size limit is rejected before memory is allocated', (t) => {
  const uploads = newUploads(4, () => t.fail() as never);
  for (const total of [VALUE_BYTES_MAX + 1, 2 ** 32 - 1]) {
    refuses(t, 'KV_TOO_LARGE', () => piece(uploads, 1, total, 0, Buffer.alloc(1)));
  }
  t.is(uploads.bytes, 0);
});

test('an upload reserves its full size once, and is rejected if memory is short', (t) => {
  const asked: number[] = [];
  const uploads = newUploads(4, (bytes) => {
    asked.push(bytes);
    return bytes <= 100;
  });
  refuses(t, 'KV_OUT_OF_MEMORY', () => piece(uploads, 1, 101, 0, Buffer.alloc(1)));
  piece(uploads, 1, 100, 0, Buffer.alloc(1));
  piece(uploads, 1, 100, 1, Buffer.alloc(1));
  t.deepEqual(asked, [101, 100]);
});

test('the number of concurrent uploads is limited', (t) => {
  const uploads = newUploads(2);
  piece(uploads, 1, 8, 0, Buffer.alloc(1));
  piece(uploads, 2, 8, 0, Buffer.alloc(8));
  refuses(t, 'KV_OVERLOADED', () => piece(uploads, 3, 8, 0, Buffer.alloc(1)));
  piece(uploads, 1, 8, 0, Buffer.alloc(1));
  uploads.take(2);
  t.notThrows(() => piece(uploads, 3, 8, 0, Buffer.alloc(1)));
});

test('interleaved uploads are reassembled correctly for any chunk sizes', async (t) => {
  const value = fc.uint8Array({ maxLength: 60 });
  const run = fc.property(
    fc.array(value, { minLength: 1, maxLength: 4 }),
    fc.iterator(fc.nat(20), { minLength: Number.POSITIVE_INFINITY }),
    (values, sizes) => {
      const uploads = newUploads();
      const received = values.map(() => 0);
      const whole = values.map(() => false);
      while (whole.includes(false)) {
        for (const [number, bytes] of values.entries()) {
          if (whole[number]) continue;
          const offset = received[number] as number;
          const end = Math.min(bytes.length, offset + 1 + (sizes.next().value as number));
          whole[number] = piece(uploads, number, bytes.length, offset, bytes.subarray(offset, end));
          received[number] = end;
        }
      }
      for (const [number, bytes] of values.entries())
        t.deepEqual([...(uploads.take(number) as Uint8Array)], [...bytes]);
      t.is(uploads.bytes, 0);
    },
  );
  await fc.assert(run);
});

test('a stalled upload is dropped, and one that makes progress is retained', (t) => {
  const uploads = newUploads();
  piece(uploads, 1, 10, 0, Buffer.alloc(3));
  piece(uploads, 2, 10, 0, Buffer.alloc(3));
  uploads.dropIdle(1000, 500);
  uploads.dropIdle(1500, 500);
  piece(uploads, 2, 10, 3, Buffer.alloc(3));
  t.is(uploads.bytes, 20, 'neither is late yet');
  uploads.dropIdle(1501, 500);
  t.is(uploads.bytes, 10);
  t.true(piece(uploads, 2, 10, 6, Buffer.alloc(4)), 'the other one goes on');
  uploads.dropIdle(1600, 500);
  uploads.dropIdle(2101, 500);
  t.is(uploads.take(2), null, 'a complete upload that no request uses is also dropped');
});

test('dropPartial() drops incomplete uploads and retains complete ones', (t) => {
  const uploads = newUploads();
  piece(uploads, 1, 100, 0, Buffer.alloc(10));
  piece(uploads, 2, 5, 0, Buffer.from('whole'));
  uploads.dropPartial();
  t.is(uploads.bytes, 5);
  t.is(Buffer.from(uploads.take(2) as Uint8Array).toString(), 'whole');
});
