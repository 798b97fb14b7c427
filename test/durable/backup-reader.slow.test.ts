/** Tests that backup files round-trip, and that the reader rejects damaged and foreign files. */
import { readFileSync } from 'node:fs';
import { crc32, gzipSync } from 'node:zlib';
import test from 'ava';
import { KEY_BYTES_MAX, VALUE_BYTES_MAX } from '../../src/protocol/limits.ts';
import { blocksOf, fileOf, partitionsIn, row, saved } from '../helpers/backups.ts';
import fc from '../helpers/fast-check.ts';

const golden = readFileSync(new URL('golden/format-1.kvb', import.meta.url));
const inGolden = [saved(3, [row('seat', 'ada', 60_000), row(Uint8Array.of(0xff, 0), '')]), saved(0, [])];
const code = 'KV_STORE';

test('the reader and writer match the golden file of backup format 1 byte for byte', async (t) => {
  t.deepEqual(await partitionsIn(golden), inGolden);
  t.deepEqual(fileOf(inGolden), golden);
});

test('arbitrary rows round-trip through a backup, whatever the chunk size of the stream', async (t) => {
  const u32 = fc.integer({ min: 0, max: 2 ** 32 - 1 });
  const anyRow = fc.record(
    {
      key: fc.uint8Array({ minLength: 1 }),
      value: fc.uint8Array(),
      epoch: u32,
      operation: u32,
      ttlMs: fc.integer({ min: 0, max: 2 ** 47 }),
    },
    { noNullPrototype: true },
  );
  const property = fc.property(
    fc.array(fc.array(anyRow), { maxLength: 4 }),
    u32,
    fc.integer({ min: 1, max: 300 }),
    async (lists, epoch, pieceBytes) => {
      const partitions = lists.map((rows, at) => saved(at, rows, epoch));
      t.deepEqual(await partitionsIn(fileOf(partitions), pieceBytes), partitions);
    },
  );
  await fc.assert(property, { seed: 26 });
});

test('a backup file preserves a row with a maximum-length key, whether the value ends near a block boundary of the file or has the maximum size', async (t) => {
  const room = 256 * 1024 - 20 - KEY_BYTES_MAX;
  for (const length of [room - 1, room, room + 1, room + 2 ** 21, room + 2 ** 21 + 1, VALUE_BYTES_MAX]) {
    const rows = [row('a', '1'), row('k'.repeat(KEY_BYTES_MAX), Buffer.alloc(length, 'seven b')), row('z', '2')];
    const found = (await partitionsIn(fileOf([saved(0, rows)])))[0]?.rows ?? [];
    const [before, after] = [rows, found].map((all) => Buffer.concat(all.flatMap(({ key, value }) => [key, value])));
    t.true(before?.equals(after as Buffer), `${length}`);
  }
});

test('S26: the reader rejects a backup that is truncated, has a flipped bit or has trailing data', async (t) => {
  for (let at = 1; at < golden.length; at += 1) {
    await t.throwsAsync(partitionsIn(golden.subarray(0, at)), { code, message: /is truncated after/ });
    await t.throwsAsync(partitionsIn(golden.map((byte, place) => (place === at ? byte ^ (1 << (at % 8)) : byte))), {
      code,
    });
  }
  await t.throwsAsync(partitionsIn(Buffer.concat([golden, golden])), {
    code,
    message: /unexpected data after the end/,
  });
});

test('S26: the reader rejects a backup file with malformed blocks even if their checksums are valid', async (t) => {
  const cases: [block: number, at: number, byte: number, message: RegExp][] = [
    [1, 5, 0, /invalid file header/],
    [2, 6, 4, /partition 4 is out of range for 4/],
    [5, 6, 3, /duplicate partition 3/],
    [3, 0, 9, /expected block 'end', got a block of kind 9/],
    [3, 6, 0, /key length 0 and/],
    [3, 7, 0xff, /value length 4278190083/],
    [3, 9, 1, /expected block 'more'/],
    [3, 10, 9, /truncated row header/],
    [3, 25, 0, /SHA-256/],
    [4, 12, 3, /2 keys instead of 3/],
    [7, 6, 3, /does not match the recorded totals/],
  ];
  for (const [changed, at, byte, message] of cases) {
    const blocks = blocksOf(inGolden).map((block) => Buffer.from(block));
    blocks[changed]?.writeUInt8(byte, at);
    let checksum = 0;
    for (const block of blocks.slice(1)) {
      checksum = crc32(block.subarray(0, -4), checksum);
      block.writeUInt32BE(checksum, block.length - 4);
    }
    await t.throwsAsync(partitionsIn(Buffer.concat(blocks)), { code, message });
  }
});

test("the reader's error identifies a file that is empty, NDJSON, gzip, SQLite or a newer backup format", async (t) => {
  const cases: [string | Uint8Array, RegExp][] = [
    ['', /is empty/],
    ['KVBACKUP\0\x02', /has format 2, .* upgrade keyval/],
    ['{"key":"a","value":"b"}\n', /keyval import/],
    [gzipSync(golden), /gunzip -c/],
    ['SQLite format 3\0', /keyval backup --store sqlite:/],
    ['hi', /does not begin with KVBACKUP/],
  ];
  for (const [file, message] of cases) await t.throwsAsync(partitionsIn(Buffer.from(file)), { code, message });
});
