/** Tests copying between views of byte arrays. */
import test from 'ava';
import { COPY_WORDS_BYTES_MAX, copyWords, viewOf } from '../../src/base/bytes.ts';

test('copyWords copies exactly the given range, for every length and alignment', (t) => {
  const source = Uint8Array.from({ length: 200 }, (_, index) => 255 - index).subarray(3);
  for (let length = 0; length <= COPY_WORDS_BYTES_MAX; length += 1) {
    for (let start = 0; start < 4; start += 1) {
      const [actual, expected] = [Buffer.alloc(200), Buffer.alloc(200)];
      copyWords(viewOf(source), start, start + length, viewOf(actual.subarray(1)), 5);
      expected.set(source.subarray(start, start + length), 6);
      t.true(actual.equals(expected), `${length} bytes from offset ${start}`);
    }
  }
});
