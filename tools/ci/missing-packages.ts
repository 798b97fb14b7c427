/** Prints the Debian packages that the tests need and this machine lacks, separated by spaces. */
import { REQUIREMENTS } from '../test/requirements.ts';

const packages = Object.values(REQUIREMENTS).flatMap(({ debianPackage, isMet }) =>
  debianPackage === undefined || isMet() ? [] : debianPackage,
);
console.log([...new Set(packages)].join(' '));
