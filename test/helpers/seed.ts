/** The seed of randomized tests. It is fixed unless `TEST_SEED` is set to another integer or to `random`. */
import { randomInt } from 'node:crypto';

const setting = process.env.TEST_SEED ?? '1';
if (!/^(?:-?\d+|random)$/.test(setting)) throw new Error(`TEST_SEED must be an integer or 'random', got '${setting}'`);

export const SEED: number = setting === 'random' ? randomInt(2 ** 32) : Number(setting);
