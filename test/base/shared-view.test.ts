import test from 'ava';
import { sharedViewOf } from '../../src/base/shared-view.ts';

test('sharedViewOf starts at the given bytes, and reuses its view for chunks that start at the same address', (t) => {
  const bytes = Uint8Array.of(1, 2, 3, 4);
  const view = sharedViewOf(bytes.subarray(0, 1));
  t.is(sharedViewOf(bytes.subarray(0, 4)), view);
  t.is(view.getUint32(0), 0x01020304);
  t.is(sharedViewOf(bytes.subarray(2)).getUint16(0), 0x0304);
  t.is(sharedViewOf(Uint8Array.of(5, 6, 7, 8).subarray(2)).getUint16(0), 0x0708);
});
