// Runs the main function of a test program with the server's port. "NAME: ok" and status 0 mean success.
// Connections may still be open.
"use strict";

module.exports = (name, main) =>
  main(Number(process.argv[2])).then(
    () => {
      console.log(`${name}: ok`);
      process.exit(0);
    },
    (error) => {
      console.error(error);
      process.exit(1);
    },
  );
