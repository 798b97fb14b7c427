/** Finds the tests that were skipped for a missing requirement in ava's output, and explains how to run them. */
import { stripVTControlCharacters } from 'node:util';
import { REQUIREMENTS, type RequirementName } from './requirements.ts';

export interface Skip {
  readonly title: string;
  readonly missing: readonly RequirementName[];
}

const SKIP_LINE = /^ *- \[skip\] (.*) \(needs ([a-z, -]+)\)$/gm;

/**
 * Returns the title for a skipped test. It names the missing requirements, so that `findSkips` can parse them from
 * ava's output.
 */
export function skippedTitle(title: string, missing: readonly RequirementName[]): string {
  return `${title} (needs ${missing.join(', ')})`;
}

export function findSkips(output: string): Skip[] {
  return [...stripVTControlCharacters(output).matchAll(SKIP_LINE)].map(([, title = '', names = '']) => ({
    title,
    missing: names.split(', ') as RequirementName[],
  }));
}

/** Describes each test that was skipped for lack of something that can be installed. CI counts those as failures. */
export function skipFailures(skips: readonly Skip[]): string[] {
  return skips
    .filter(({ missing }) => missing.some((name) => REQUIREMENTS[name].isSystemFeature !== true))
    .map(({ title, missing }) => `CI must not skip this test: ${title} (${missing.join(', ')} missing)`);
}

/** Lists the skipped tests, grouped by the missing program, followed by the command that installs the programs. */
export function describeSkips(skips: readonly Skip[]): string {
  const lines = [`${skips.length} ${skips.length === 1 ? 'test was' : 'tests were'} skipped on this machine.`];
  for (const [names, group] of Map.groupBy(skips, ({ missing }) => missing.join(', '))) {
    lines.push('', `  Missing ${names}:`, ...group.map(({ title }) => `    ${title}`));
  }
  const requirements = [...new Set(skips.flatMap(({ missing }) => missing))].map((name) => REQUIREMENTS[name]);
  const packages = [...new Set(requirements.flatMap(({ debianPackage }) => debianPackage ?? []))].sort();
  lines.push('', 'To run them:');
  if (packages.length > 0) lines.push(`  sudo apt-get install --no-install-recommends ${packages.join(' ')}`);
  lines.push(...requirements.flatMap(({ advice }) => (advice === undefined ? [] : `  ${advice}`)));
  return lines.join('\n');
}
