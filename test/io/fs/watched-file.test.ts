/** Watched files are reloaded after any kind of change. */
import { mkdirSync, mkdtempSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { readNamedFile, type Watch, WatchedFiles } from '../../../src/io/fs/watched-file.ts';

test('a watched file is reloaded when it is rewritten or replaced, but invalid content keeps the previous value', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'keyval-watched-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const [path, other, link] = [join(folder, 'file'), join(folder, 'other'), join(folder, 'link')];
  const told: unknown[] = [];
  writeFileSync(path, '1');
  const watched = new WatchedFiles({
    files: [{ option: '--number', path }],
    parse: ([text = '']) => BigInt(text),
    changed: (value) => told.push(value),
    refused: (message) => told.push(message),
    everyMs: 3_600_000,
  });
  const after = async (change: () => void): Promise<unknown[]> => {
    change();
    await watched.poll();
    await watched.poll();
    return told.splice(0);
  };
  t.deepEqual(await after(() => writeFileSync(other, '3')), []);
  t.deepEqual(await after(() => writeFileSync(path, '2')), [2n]);
  t.deepEqual(await after(() => renameSync(other, path)), [3n]);
  t.deepEqual(await after(() => writeFileSync(path, 'x')), ['Cannot convert x to a BigInt']);
  t.is(watched.current, 3n);
  writeFileSync(other, '4');
  symlinkSync(other, link);
  t.deepEqual(await after(() => renameSync(link, path)), [4n]);
  t.deepEqual(await after(() => rmSync(other)), [`--number: ${path} does not exist`]);
  t.deepEqual(await after(() => mkdirSync(other)), [`--number: ${path}: it is not a regular file`]);
  watched.close();
  t.deepEqual(await after(() => rmSync(path)), []);
  t.is(watched.current, 4n);
});

test('a PEM file is read whatever the encoding of its comments, and in UTF-16 with a byte order mark', (t) => {
  const { path } = watchedNumber(t, {});
  const block = '-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n';
  const text = `\0friendlyName: Grün\n${block}`;
  const saved = [Buffer.from(text), Buffer.from(text, 'latin1'), Buffer.from(`\ufeff${text}`, 'utf16le')];
  for (const bytes of saved) {
    writeFileSync(path, bytes);
    t.true(readNamedFile({ option: '--tls-ca', path, isPem: true }).endsWith(`\n${block}`));
  }
});

function watchedNumber(
  t: ExecutionContext,
  extra: Partial<Watch<bigint>>,
): { path: string; watched: WatchedFiles<bigint> } {
  const folder = mkdtempSync(join(tmpdir(), 'keyval-watched-'));
  const path = join(folder, 'file');
  writeFileSync(path, '1');
  const watched = new WatchedFiles<bigint>({
    files: [{ option: '--number', path }],
    parse: ([text = '']) => BigInt(text),
    changed: () => undefined,
    refused: () => undefined,
    everyMs: 3_600_000,
    ...extra,
  });
  t.teardown(() => {
    watched.close();
    rmSync(folder, { recursive: true });
  });
  return { path, watched };
}

test('an invalid watched file is not parsed again until it changes', async (t) => {
  const parsed: string[] = [];
  const { path, watched } = watchedNumber(t, {
    parse: ([text = '']) => {
      parsed.push(text);
      return BigInt(text);
    },
  });
  for (const text of ['x', 'x', 'x', 'y', 'y', '2', '2', 'y']) {
    writeFileSync(path, text);
    await watched.poll();
  }
  t.deepEqual(parsed, ['1', 'x', 'y', '2', 'y']);
  t.is(watched.current, 2n);
});

test.serial(
  'a watched file that is valid only for a period, like a certificate, is parsed again after a rejection when that period starts or ends',
  async (t) => {
    const { now } = Date;
    t.teardown(() => Object.assign(Date, { now }));
    const parsedAt: number[] = [];
    const { path, watched } = watchedNumber(t, {
      parseAsync: () => {
        parsedAt.push(Date.now());
        return Date.now() >= 100 && Date.now() < 200 ? Promise.resolve(2n) : Promise.reject(new Error('not valid now'));
      },
      retryTimes: () => [100, 200],
    });
    writeFileSync(path, '2');
    for (const ms of [10, 99, 250, 300, 199]) {
      Date.now = (): number => ms;
      await watched.poll();
    }
    t.deepEqual(parsedAt, [10, 250, 199]);
    t.is(watched.current, 2n);
  },
);
