/** The body of the frame that carries a cached copy of a hot key. */
import * as got from '../../../src/protocol/client-codec.ts';
import * as codec from '../../../src/protocol/copy-codec.ts';
import { type BodyCodec, ofLayout } from './layout.ts';

export const copy: BodyCodec = ofLayout([
  ['flags', 'u8', got.GOT_FLAGS],
  ['revision', 'u64', got.GOT_EPOCH],
  ['ttlMs', 'u48', got.GOT_TTL],
  ['ageMs', 'u32', got.GOT_AGE],
  ['stamp', 'u64', codec.COPY_STAMP],
  ['lentMs', 'u32', codec.COPY_LENT],
  ['count', 'u8', codec.COPY_COUNT],
  ['keyLength', 'u16', codec.COPY_KEY_LENGTH],
  ['rest', 'rest', codec.COPY_MEMBERS],
]);
