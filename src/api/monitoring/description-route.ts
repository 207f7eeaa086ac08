import type { NodeConfig } from '../../config/node-config.js';
import { jsonReply, type Reply } from '../../network/http/replies.js';
import type { ListedRoute } from '../openapi/description.js';

/**
 * Handles `GET /v1/openapi.json`. The description, and the code that builds it, are loaded on the first request.
 *
 * @param routes returns the routes that this node serves
 */
export function descriptionRoute(config: NodeConfig, routes: () => readonly ListedRoute[]): () => Promise<Reply> {
  let description: Reply | undefined;
  return async () => {
    if (description === undefined) {
      const { describeApi } = await import('../openapi/description.js');
      description = jsonReply(200, describeApi(config, routes()));
    }
    return description;
  };
}
