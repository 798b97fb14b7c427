/** A program that connects, never closes its client, and has nothing left to do once its standard input has ended. */
import { connect } from '../../helpers/connect.ts';

await connect(process.argv[2], { connectTimeoutMs: 3_600_000, directRouting: true });
process.stdin.resume();
