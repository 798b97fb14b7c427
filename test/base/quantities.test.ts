/** The formats of byte sizes. */
import test from 'ava';
import { bytesText, mebibytesText } from '../../src/base/quantities.ts';

for (const [bytes, text] of [
  [0, '0 B'],
  [1023, '1023 B'],
  [1024, '1.0 KiB'],
  [794_640, '776.0 KiB'],
  [2 ** 30 * 1.5, '1.5 GiB'],
  [2 ** 52, '4096.0 TiB'],
] as const) {
  test(`bytesText formats ${bytes} bytes as ${text}`, (t) => {
    t.is(bytesText(bytes), text);
  });
}

test('mebibytesText uses MiB for every size, without trailing zeros', (t) => {
  t.deepEqual([2 ** 18, 2 ** 20, 2 ** 30].map(mebibytesText), ['0.25 MiB', '1 MiB', '1024 MiB']);
});
