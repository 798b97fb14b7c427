/** Finds `redis-server`. keyval's replies are compared with those of version 7.2, which Debian does not package. */
import { spawnSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';

const FOLDER = '.cache/redis-7.2';
const INSTALLED = fileURLToPath(new URL(`../${FOLDER}/bin/redis-server`, import.meta.url));

export const REFERENCE_ADVICE: string = `put redis-server 7.2 on the PATH, or run: micromamba create -y -p ./${FOLDER} -c conda-forge redis-server=7.2`;

/** Returns the program of Redis 7.2, or undefined if it is not installed. */
export function referenceRedis(): string | undefined {
  return [INSTALLED, 'redis-server'].find((program) => spawnSync(program, ['--version']).stdout?.includes(' v=7.2.'));
}
