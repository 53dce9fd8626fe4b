/* conn_test.c: descriptor ownership when a connection cannot be opened. */
#include "net/conn.h"

#include <criterion/criterion.h>
#include <errno.h>
#include <fcntl.h>

/* epoll refuses /dev/null. A second close could hit a descriptor that another thread has just opened. */
Test(conn, a_failed_open_closes_the_descriptor_once) {
    struct conn_host host = {0};
    cr_assert_eq(io_open(&(struct io_options){.backend = IO_EPOLL}, &host.io), ERR_OK);
    int fd = open("/dev/null", O_RDWR);
    struct conn *conn = conn_open(&host, fd, 1);
    int last_error = errno;
    cr_assert_null(conn);
    cr_assert_neq(last_error, EBADF);
    cr_assert_eq(fcntl(fd, F_GETFD), -1);
    io_close(host.io);
}
