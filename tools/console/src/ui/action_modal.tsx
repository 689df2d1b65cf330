import { Button, Group, Stack, TextInput } from "@mantine/core";
import { type ReactNode, useEffect, useId, useState } from "react";
import { Dialog } from "./dialog";
import { ErrorNotice } from "./error_notice";
import { announceError } from "./queries";
import { confirmLeaving, useUnsaved } from "./unsaved";
import { useAction } from "./use_action";
import { useClosed } from "./use_closed";
import { useReturnFocus } from "./use_return_focus";

/** After this, a dialog can be closed although the server has not answered. */
const HELD_MS_MAX = 30_000;

interface ActionModalProps {
  title: string;
  /** The label of the button, which says what happens. */
  action: string;
  children?: ReactNode;
  /** Below the fields. It may have a form of its own. */
  more?: ReactNode;
  isDangerous?: boolean;
  isDisabled?: boolean;
  /** Text that has to be typed first. */
  confirmation?: string;
  size?: string;
  /** Whether closing the dialog stops the action. Otherwise it stays open until that has ended. */
  isStoppable?: boolean;
  /** The dialog closes when this has succeeded, and shows the error otherwise. */
  onConfirm: () => Promise<unknown>;
  onClose: () => void;
}

/** A dialog with one action. It is open as long as it is rendered, and closes as a `Dialog` does. */
export function ActionModal(props: ActionModalProps) {
  const { title, action, children, more, isDangerous, isDisabled, confirmation, size } = props;
  const { isStoppable, onConfirm, onClose } = props;
  useReturnFocus();
  const [typed, setTyped] = useState("");
  // Only a long text, such as a policy, is worth a question. Short fields are quickly filled again.
  const [hasLongText, setLongText] = useState(false);
  const release = useUnsaved(hasLongText);
  const close = () => {
    release();
    onClose();
  };
  const isClosed = useClosed();
  const mutation = useAction({
    mutationFn: onConfirm,
    onSuccess: close,
    onError: error => isClosed.current && announceError(error),
    meta: { showsError: true },
  });
  const formId = useId();
  const [isLate, setLate] = useState(false);
  useEffect(() => {
    if (!mutation.isPending) return;
    const timer = setTimeout(() => setLate(true), HELD_MS_MAX);
    return () => clearTimeout(timer);
  }, [mutation.isPending]);
  const isHeld = mutation.isPending && !isStoppable && !isLate;
  const isBlocked = isDisabled || (confirmation !== undefined && typed !== confirmation);
  return (
    <Dialog
      onClose={() => !isHeld && (!hasLongText || confirmLeaving()) && close()}
      onLeave={close}
      title={title}
      size={size}
    >
      <Stack>
        <form
          id={formId}
          onChange={event => event.target instanceof HTMLTextAreaElement && setLongText(true)}
          onSubmit={event => {
            event.preventDefault();
            if (!isBlocked) mutation.mutate();
          }}
        >
          <Stack>
            {children}
            {confirmation !== undefined && (
              <TextInput
                label={`Type “${confirmation}” to confirm`}
                value={typed}
                onChange={event => setTyped(event.currentTarget.value)}
                autoComplete="off"
                data-autofocus
              />
            )}
          </Stack>
        </form>
        {more}
        {mutation.error && <ErrorNotice error={mutation.error} what="do this" />}
        <Group justify="flex-end" gap="xs">
          <Button variant="default" onClick={close} disabled={isHeld}>
            Cancel
          </Button>
          <Button
            type="submit"
            form={formId}
            color={isDangerous ? "red.9" : undefined}
            disabled={isBlocked}
            loading={mutation.isPending}
          >
            {action}
          </Button>
        </Group>
      </Stack>
    </Dialog>
  );
}
