// The page of assistant-ui.js: assistant-ui's unstyled components, inside the guide's runtime.
import {
  ActionBarPrimitive as ActionBar, ComposerPrimitive as Composer, MessagePrimitive as Message,
  ThreadListItemPrimitive as Item, ThreadListPrimitive as List, ThreadPrimitive as Thread, useAui, useAuiState,
} from "@assistant-ui/react";
import { StrictMode } from "react";
import { createRoot } from "react-dom/client";
import { Runtime } from "./app/runtime.jsx";

function ThreadItem() {
  const aui = useAui();
  return (
    <Item.Root role="listitem">
      <Item.Trigger className="title"><Item.Title /></Item.Trigger>
      <button onClick={() => aui.threadListItem.rename("Renamed")}>Rename</button>
      <Item.Archive>Archive</Item.Archive>
      <Item.Delete>Delete</Item.Delete>
    </Item.Root>
  );
}

function Photo() {
  return <img src={useAuiState(({ attachment }) => attachment.content?.[0]?.image)} />;
}

function Turn() {
  const role = useAuiState(({ message }) => message.role);
  const isEditing = useAuiState(({ message }) => message.composer.isEditing);
  if (isEditing) return <Composer.Root><Composer.Input placeholder="Edited" /><Composer.Send>Save</Composer.Send></Composer.Root>;
  return (
    <Message.Root>
      <div className="text"><Message.Parts>{({ part }) => <>{part.text}</>}</Message.Parts></div>
      {role === "user" && <Message.Attachments>{() => <Photo />}</Message.Attachments>}
      {role === "user" ? <ActionBar.Edit>Edit</ActionBar.Edit> : <ActionBar.Reload>Regenerate</ActionBar.Reload>}
    </Message.Root>
  );
}

function Page() {
  const isRunning = useAuiState(({ thread }) => thread.isRunning);
  return (
    <main aria-busy={isRunning}>
      <List.Root><List.New>New</List.New><List.Items>{() => <ThreadItem />}</List.Items></List.Root>
      <Thread.Root>
        <Thread.Messages>{() => <Turn />}</Thread.Messages>
        <Composer.Root>
          <Composer.Attachments>{() => <span>Attached</span>}</Composer.Attachments>
          <Composer.AddAttachment>Attach</Composer.AddAttachment>
          <Composer.Input placeholder="Question" />
          <Composer.Send>Send</Composer.Send>
          <Composer.Cancel>Stop</Composer.Cancel>
        </Composer.Root>
      </Thread.Root>
    </main>
  );
}

const chatId = new URLSearchParams(location.search).get("chat") ?? undefined;
createRoot(document.body.appendChild(document.createElement("div"))).render(<StrictMode><Runtime chatId={chatId}><Page /></Runtime></StrictMode>);
