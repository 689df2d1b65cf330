import {
  Alert,
  Button,
  Divider,
  Paper,
  PasswordInput,
  SegmentedControl,
  Stack,
  Text,
  TextInput,
  Title,
} from "@mantine/core";
import { useEffect, useState } from "react";
import { ServiceError } from "../aws/request";
import icon from "../icon.svg";
import { useSessionEndMessage } from "../session/session";
import {
  findSignInMethods,
  goToProvider,
  isBackFromProvider,
  type SignInMethods,
  signInWithKeys,
  signInWithLdap,
  signInWithProvider,
} from "../session/sign_in";
import { stopAskingTabs } from "../session/tabs";
import { messageOf } from "../ui/errors";
import { useAction } from "../ui/use_action";

/** What somebody has: an access key, or a name in the LDAP directory. */
const KINDS = {
  keys: { name: "Access key", secret: "Secret key", signIn: signInWithKeys },
  ldap: { name: "User name", secret: "Password", signIn: signInWithLdap },
};
type Kind = keyof typeof KINDS;

const UNAVAILABLE =
  "The server cannot sign anybody in now. Run “bucketsctl info” on it to see why, such as a damaged disk.";
const isUnavailable = (error: Error) => error instanceof ServiceError && error.code === "ServiceUnavailable";

export function SignIn() {
  const [kind, setKind] = useState<Kind>("keys");
  const [name, setName] = useState("");
  const [secret, setSecret] = useState("");
  const [methods, setMethods] = useState<SignInMethods>();
  const signIn = useAction({
    mutationFn: (start: () => Promise<void>) => {
      stopAskingTabs();
      return start();
    },
    meta: { showsError: true },
  });
  const { mutate } = signIn;
  useEffect(() => {
    // Without an answer access keys still work.
    findSignInMethods().then(setMethods, () => {});
    if (isBackFromProvider()) mutate(signInWithProvider);
  }, [mutate]);
  const endMessage = useSessionEndMessage();
  const fields = KINDS[kind];
  return (
    <main className="sign-in">
      <Stack w="100%" maw={380} gap="lg">
        <Stack align="center" gap="xs">
          <img src={icon} width={52} height={52} alt="" />
          <Title order={1}>Sign in to Buckets</Title>
          <Text c="dimmed" size="sm">
            {location.host}
          </Text>
        </Stack>
        <Paper withBorder p="lg" radius="lg" shadow="sm">
          <form
            onSubmit={event => {
              event.preventDefault();
              signIn.mutate(() => fields.signIn(name.trim(), secret));
            }}
          >
            <Stack>
              {endMessage && !signIn.error && <Alert color="blue">{endMessage}</Alert>}
              {signIn.error && (
                <Alert color="red" role="alert">
                  {isUnavailable(signIn.error) && (
                    <Text size="sm" fw={600} mb={4}>
                      {UNAVAILABLE}
                    </Text>
                  )}
                  {messageOf(signIn.error)}
                </Alert>
              )}
              {methods?.openid.map(provider => (
                <Button
                  key={provider}
                  variant="default"
                  fullWidth
                  disabled={signIn.isPending}
                  onClick={() => goToProvider(provider)}
                >
                  Sign in with {provider || "your organisation"}
                </Button>
              ))}
              {Boolean(methods?.openid.length) && <Divider label="or" />}
              {/* Unlike a secret key, a password is sent to the node. */}
              {methods?.ldap && isSecureContext && (
                <SegmentedControl
                  aria-label="Sign in with"
                  value={kind}
                  onChange={chosen => setKind(chosen as Kind)}
                  data={[
                    { value: "keys", label: "Access key" },
                    { value: "ldap", label: "Directory" },
                  ]}
                />
              )}
              <TextInput
                label={fields.name}
                name="username"
                autoComplete="username"
                autoCapitalize="none"
                spellCheck={false}
                required
                withAsterisk={false}
                data-autofocus
                autoFocus
                value={name}
                onChange={event => setName(event.currentTarget.value)}
              />
              <PasswordInput
                label={fields.secret}
                name="password"
                autoComplete="current-password"
                required
                withAsterisk={false}
                value={secret}
                onChange={event => setSecret(event.currentTarget.value)}
              />
              <Button type="submit" loading={signIn.isPending} fullWidth>
                Sign in
              </Button>
            </Stack>
          </form>
        </Paper>
        {/* Browsers trust the connection to the machine itself. */}
        {!isSecureContext && (
          <Alert color="yellow" title="This connection is not encrypted">
            Others in the network can see what this page shows, such as the secret keys of new users. Use HTTPS.
          </Alert>
        )}
        <Text c="dimmed" size="xs" ta="center">
          {kind === "keys" && "The secret key stays in this browser and is not stored. "}The session lasts 12 hours at
          most, and ends when you close its last tab.
        </Text>
      </Stack>
    </main>
  );
}
