// Type-checks src and the web page. The compiled src stays in build/, so that the next build can reuse it.
import { compile, PROJECTS } from './lib/compile.mjs';
import { COMPILER, run } from './lib/prepare.mjs';

const args = process.argv.slice(2);
if (args.some((arg) => arg !== '--all')) {
  const asksForHelp = args.length === 1 && ['-h', '--help'].includes(args[0]);
  const stream = asksForHelp ? process.stdout : process.stderr;
  stream.write(
    'Usage: npm run typecheck -- [--all]\nType-check src. --all adds the tools, the simulator and the benchmarks.\n',
  );
  process.exit(asksForHelp ? 0 : 2);
}

compile('src');
run(process.execPath, [COMPILER, '-p', 'src/page']);
if (args.includes('--all')) for (const project of Object.keys(PROJECTS)) compile(project);
