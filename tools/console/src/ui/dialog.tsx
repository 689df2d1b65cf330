import { Modal, type ModalProps } from "@mantine/core";
import { useEffect, useLayoutEffect, useState } from "react";
import { useAddress } from "../router";
import { dropRestOfClick } from "./use_action";

interface DialogProps extends Omit<ModalProps, "opened"> {
  /** Closes the dialog in any case, if `onClose` may refuse. */
  onLeave?: () => void;
}

/**
 * A dialog that belongs to the page on which it was opened. It closes when the address changes, as with the browser's
 * Back button, because it would otherwise act on the folder or object of the new address.
 */
export function Dialog({ onLeave, ...props }: DialogProps) {
  const address = useAddress();
  const [openedAt] = useState(address);
  const hasLeft = address !== openedAt;
  const leave = onLeave ?? props.onClose;
  // The rest of a double click that has opened the dialog would close it, or press one of its buttons.
  useLayoutEffect(dropRestOfClick, []);
  useEffect(() => {
    if (hasLeft) leave();
  }, [hasLeft, leave]);
  return hasLeft ? null : <Modal opened {...props} />;
}
