/**
 * The parts of jsonc-parser that keyval uses. The build replaces this module with a bundle of them, because the
 * package's CommonJS entry point loads its files in a way that the bundlers of keyval's users cannot follow.
 */
export { createScanner, printParseErrorCode, visit } from 'jsonc-parser';
