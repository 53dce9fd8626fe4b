/* criterion_start.c: keeps Criterion from starting libgit2. Every unit test program links this file.
 *
 * Criterion 2.4 starts libgit2 in each program, and libgit2 then parses all certificates of the system, which takes
 * longer than most programs' tests. Criterion uses libgit2 only to show differences for <criterion/new/assert.h>, which
 * no test includes. The dynamic linker prefers these definitions to those of the library. */

int git_libgit2_init(void);
int git_libgit2_shutdown(void);

/* Both return the number of starts that are not yet shut down. */
int git_libgit2_init(void) {
    return 1;
}

int git_libgit2_shutdown(void) {
    return 0;
}
