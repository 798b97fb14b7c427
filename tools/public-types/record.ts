/** Writes the report of the public types to recorded.txt. */
import { writeFileSync } from 'node:fs';
import { RECORDED_FILE, reportPublicTypes } from './report.ts';

writeFileSync(RECORDED_FILE, await reportPublicTypes());
