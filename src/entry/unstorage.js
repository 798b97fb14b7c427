// The Node.js entry point of `keyval/unstorage`.
// It loads the build, or throws a helpful error if the build is missing. Bundlers resolve to the build directly.
import { createRequire } from 'node:module';
import { mustBeBuilt } from './built.js';

mustBeBuilt();
const require = createRequire(import.meta.url);

const driver = require('../../.dist/adapters/unstorage.js').default;
export default driver;

// The result of `require('keyval/unstorage')` is the driver, and also has it as `default` for compiled TypeScript.
const callable = Object.assign(driver, { default: driver });

export { callable as 'module.exports' };
