/**
 * fast-check with a fixed seed, so that every run of a property test checks the same inputs. To try other inputs, set
 * `TEST_SEED` to another integer or to `random`. A failing test prints its seed.
 */
// biome-ignore lint/style/noRestrictedImports: This module configures fast-check for all other tests.
import fc from 'fast-check';

const seed = process.env.TEST_SEED ?? '1';
if (!/^(?:-?\d+|random)$/.test(seed)) throw new Error(`TEST_SEED must be an integer or 'random', got '${seed}'`);
if (seed !== 'random') fc.configureGlobal({ seed: Number(seed) });

export default fc;
