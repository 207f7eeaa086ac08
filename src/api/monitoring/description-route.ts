import type { NodeConfig } from '../../config/node-config.js';
import { reply } from '../../network/http/replies.js';
import type { Handler } from './control-routes.js';

/**
 * Handles `GET /v1/openapi.json`. The description, and the code that builds it, are loaded on the first request.
 *
 * @param paths returns the paths that this node serves
 */
export function descriptionRoute(config: NodeConfig, paths: () => readonly string[]): Handler {
  let description: Buffer | undefined;
  return async (_req, res) => {
    if (description === undefined) {
      const { describeApi } = await import('../openapi/description.js');
      description = Buffer.from(JSON.stringify(describeApi(config, paths())));
    }
    reply(res, 200, description, ['Content-Type', 'application/json']);
  };
}
