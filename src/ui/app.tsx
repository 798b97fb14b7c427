/** The dashboard's entry point in the browser. */
import { render } from 'preact';
import { Shell } from './shell/shell.tsx';

render(<Shell />, document.getElementById('app') as HTMLElement);
