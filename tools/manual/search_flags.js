// The search reads a leading dash as "without", so --clip-norm would find
// nothing. The theme has no setting for that, so each query is respelled on its
// way to the search worker, here as "+clip +norm", which requires both words.
{
  const post = Worker.prototype.postMessage;
  Worker.prototype.postMessage = function (message, ...rest) {
    if (typeof message?.data === "string") {
      const data = message.data.replace(/--(\w[\w-]*)/g, (_, name) =>
        name.match(/\w+/g).map((word) => `+${word}`).join(" "));
      message = { ...message, data };
    }
    return post.call(this, message, ...rest);
  };
}
