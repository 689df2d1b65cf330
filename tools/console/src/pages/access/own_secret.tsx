import { PasswordInput } from "@mantine/core";
import { type ReactNode, useState } from "react";
import type { Signer } from "../../aws/request";
import { currentSession } from "../../session/session";
import { ownKeys } from "../../session/sign_in";

interface OwnSecret {
  /** Undefined if nothing has to be typed. */
  field?: ReactNode;
  isMissing: boolean;
  /** The lasting key of the user; undefined: the session is enough. */
  signer: () => Promise<Signer | undefined>;
}

/**
 * Asks for the secret key with which somebody has signed in. The server makes no access keys for their session: whoever got hold of it could
 * keep access with them. People whom an identity provider has signed in have no secret key.
 */
export function useOwnSecret(label?: string): OwnSecret {
  const session = currentSession();
  const { signInKey } = session;
  const [secretKey, setSecretKey] = useState("");
  if (!signInKey) return { isMissing: false, signer: async () => undefined };
  return {
    field: (
      <div>
        {/* Says to password managers whose secret key it is. */}
        <input type="text" autoComplete="username" value={signInKey} readOnly hidden />
        <PasswordInput
          label={label ?? `Your secret key (of ${signInKey})`}
          description="Confirms your identity. It is only used for this change and not stored."
          autoComplete="current-password"
          value={secretKey}
          onChange={event => setSecretKey(event.currentTarget.value)}
        />
      </div>
    ),
    isMissing: !secretKey.trim(),
    signer: () => ownKeys(session, signInKey, secretKey),
  };
}
