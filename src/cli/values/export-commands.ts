import type { Command } from 'commander';
import { addAccessOptions, addClientOptions } from '../client-options.js';
import { CliOption } from '../help/help.js';
import type { CliIo, Finish } from '../io.js';
import type { ExportFlags } from './export.js';
import type { ImportFlags } from './import.js';
import { addConsistency, addExactTtl } from './value-options.js';

export function addExport(program: Command, io: CliIo, finish: Finish): void {
  const command = program.command('export').description('Save values with their expiry times');
  command.argument('[prefix]', 'Export only keys with this prefix');
  command.addOption(
    new CliOption('-f, --file <file>', 'Write to a file that only you can read (default: stdout)').completedWith(
      'file',
    ),
  );
  addConsistency(command);
  command.action(async (prefix: string | undefined, flags: ExportFlags) =>
    finish(await (await import('./export.js')).runExport(io, prefix ?? '', flags)),
  );
  addAccessOptions(command);
}

export function addImport(program: Command, io: CliIo, finish: Finish): void {
  const command = program.command('import').description('Restore exported values, skipping keys that exist');
  command.addOption(new CliOption('-f, --file <file>', 'Read from a file (default: stdin)').completedWith('file'));
  addExactTtl(command, "Shorten values that have more time left than the node's --max-ttl");
  command.action(async (flags: ImportFlags) => finish(await (await import('./import.js')).runImport(io, flags)));
  addClientOptions(command);
}
