/**
 * fast-check with a fixed seed, so that every run of a property test checks the same inputs. To try other inputs, set
 * `TEST_SEED` to another integer or to `random`. A failing test prints its seed.
 */
// biome-ignore lint/style/noRestrictedImports: This module configures fast-check for all other tests.
import * as fc from 'fast-check';
import { SEED } from './seed.ts';

fc.configureGlobal({ seed: SEED });

export default fc;
