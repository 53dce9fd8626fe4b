/* criterion_start.c: keeps Criterion from loading libgit2. Every unit test program links this file, as a shared library
 * with the name of libgit2.
 *
 * The real one needs a dozen more libraries and parses all certificates of the system, which takes longer than most
 * programs' tests. Criterion uses it only to show differences for <criterion/new/assert.h>, which no test includes. */

int git_libgit2_init(void);
int git_libgit2_shutdown(void);
int git_diff_buffers(...);

/* Both return the number of starts that are not yet shut down. */
int git_libgit2_init(void) {
    return 1;
}

int git_libgit2_shutdown(void) {
    return 0;
}

/* Always fails. */
int git_diff_buffers(...) {
    return -1;
}
