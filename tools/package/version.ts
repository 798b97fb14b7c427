/**
 * Checks that the version rises with each release. The headings of CHANGELOG.md are the record of releases: a release
 * has the heading `## VERSION (COMMIT)`, and the work since the last release has `## VERSION (unreleased)`.
 */

/** The commits of two early releases that both have the version 0.1.0, and are exempt from the version check. */
const SAME_VERSION_RELEASES: readonly string[] = ['61967e3', '7b741ec'];
const HEADING = /^## (\d+\.\d+\.\d+(?:-[\w.]+)?)(?:, [\w ]+)? \((unreleased|[0-9a-f]{7,40})\)$/;

export interface ChangelogSection {
  readonly version: string;
  /** The commit of the release, or null if the version is unreleased. */
  readonly commit: string | null;
}

/** Returns the changelog's sections, newest first. @throws Error if a heading does not name a version. */
export function readSections(changelog: string): ChangelogSection[] {
  return (changelog.match(/^## .*/gm) ?? []).map((heading) => {
    const [, version, commit] = HEADING.exec(heading) ?? [];
    if (version === undefined || commit === undefined)
      throw new Error(
        `CHANGELOG.md has the heading '${heading}'; write '## VERSION (COMMIT)' or '## VERSION (unreleased)'`,
      );
    return { version, commit: commit === 'unreleased' ? null : commit };
  });
}

/** @throws Error unless the changelog's first section is for `version`, and its versions are in descending order. */
export function checkVersion(version: string, changelog: string): void {
  const sections = readSections(changelog);
  if (sections[0]?.version !== version)
    throw new Error(
      `package.json has version ${version}, but CHANGELOG.md starts with ${sections[0]?.version}; make them equal`,
    );
  for (const [index, older] of sections.slice(1).entries()) {
    const newer = sections[index] as ChangelogSection;
    if (older.commit === null)
      throw new Error(`CHANGELOG.md lists ${older.version} as unreleased below a newer section; name its commit`);
    if (!isAbove(newer.version, older.version) && !SAME_VERSION_RELEASES.includes(newer.commit ?? ''))
      throw new Error(`version ${newer.version} is not above ${older.version} of release ${older.commit}; raise it`);
  }
}

function isAbove(version: string, other: string): boolean {
  // A version without a suffix gets one that sorts last, so that 1.0.0 comes after 1.0.0-rc.1.
  const sortKey = (text: string): string => (text.includes('-') ? text : `${text}-zzzz`);
  return sortKey(version).localeCompare(sortKey(other), 'en', { numeric: true }) > 0;
}
