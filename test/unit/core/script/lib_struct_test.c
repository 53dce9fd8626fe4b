/* `struct`: formats, numbers beyond their range, data that end early. */
#include "test/unit/core/script/lib_fixture.h"

Test(lib_struct, packing) {
    static const struct lib_row rows[] = {
        {"struct.pack('>bBhH', -1, 255, -2, 65534)", "'<ff><ff><ff><fe><ff><fe>'"},
        {"struct.pack('<iIlL', -1, 1, -2, 2)", "'<ff><ff><ff><ff><01><00><00><00><fe><ff><ff><ff><ff><ff><ff>"
                                               "<ff><02><00><00><00><00><00><00><00>'"},
        {"struct.pack('>i3I3i9', -2, 0x010203, -1)",
         "'<ff><ff><fe><01><02><03><00><ff><ff><ff><ff><ff><ff><ff><ff>'"},
        {"struct.pack('>fd', 1.5, -1.5)", "'?<c0><00><00><bf><f8><00><00><00><00><00><00>'"},
        {"struct.pack('c3', 'abcdef'), struct.pack('c0', 'abc'), struct.pack('s', 'abc'), struct.pack('x')",
         "'abc' 'abc' 'abc<00>' '<00>'"},
        {"struct.pack('!4bi', 1, 2)", "'<01><00><00><00><02><00><00><00>'"},
        {"struct.pack('!bd', 1, 2)", "'<01><00><00><00><00><00><00><00><00><00><00><00><00><00><00>@'"},
        {"struct.pack('>L', 2^63), struct.pack('>L', 2^64), struct.pack('>l', -1e300), struct.pack('>L', "
         "0/0)",
         "'<80><00><00><00><00><00><00><00>' '<00><00><00><00><00><00><00><00>' "
         "'<80><00><00><00><00><00><00><00>' '<80><00><00><00><00><00><00><00>'"},
        {"struct.pack('>h', '12')", "'<00><0c>'"},
        {"struct.pack('c5', 'abc')", "!row:1: bad argument #3 to 'pack' (string too short)"},
        {"struct.pack('b')", "!row:1: bad argument #2 to 'pack' (number expected, got nil)"},
        {"struct.pack('q')", "!row:1: bad argument #1 to 'pack' (invalid format option 'q')"},
        {"struct.pack('!3')", "!row:1: alignment 3 is not a power of 2"},
    };
    LIB_RUN(rows);
}

Test(lib_struct, unpacking) {
    static const struct lib_row rows[] = {
        {"struct.unpack('>bBhH', '\\255\\255\\255\\254\\255\\254')", "-1 255 -2 65534 7"},
        {"struct.unpack('>I3i3', '\\1\\2\\3\\255\\255\\254')", "66051 -2 7"},
        {"struct.unpack('<fd', struct.pack('<fd', 0.1, 0.1))", "0.10000000149011612 0.10000000000000001 13"},
        {"struct.unpack('>L', string.rep('\\255', 8))", "1.8446744073709552e+19 9"},
        {"struct.unpack('sb', 'abc\\0\\1')", "'abc' 1 6"},
        {"struct.unpack('Bc0', '\\3abcdef')", "'abc' 5"},
        {"struct.unpack('bc0', '\\7abcdef')", "!row:1: bad argument #2 to 'unpack' (data string too short)"},
        {"struct.unpack('c0', 'abc')", "!row:1: format 'c0' needs a previous size"},
        {"struct.unpack('s', 'abc')", "!row:1: unfinished string in data"},
        {"struct.unpack('xc2', 'abc')", "'bc' 4"},
        {"struct.unpack('b', 'abc', 3), struct.unpack('', 'abc', 9)", "99 9"},
        {"struct.unpack('b', 'abc', 4)", "!row:1: bad argument #2 to 'unpack' (data string too short)"},
        {"struct.unpack('', 'abc', 0)", "!row:1: bad argument #3 to 'unpack' (offset must be 1 or greater)"},
    };
    LIB_RUN(rows);
}

Test(lib_struct, sizes) {
    static const struct lib_row rows[] = {
        {"struct.size('bhil'), struct.size('!8bhil'), struct.size('c7x'), struct.size('z')", "15 16 8 0"},
        {"struct.size('s')", "!row:1: bad argument #1 to 'size' (option 's' has no fixed size)"},
        {"struct.size('c0')", "!row:1: bad argument #1 to 'size' (option 'c0' has no fixed size)"},
    };
    LIB_RUN(rows);
}

Test(lib_struct, sizes_are_checked) {
    static const struct lib_row rows[] = {
        {"struct.unpack('c4', 'abc')", "!row:1: bad argument #2 to 'unpack' (data string too short)"},
        {"struct.unpack('bc3', 'abc')", "!row:1: bad argument #2 to 'unpack' (data string too short)"},
        {"struct.size('!9999999999')", "!row:1: integral size overflow"},
        {"struct.pack('i33', 1)", "!row:1: integral size 33 is larger than limit of 32"},
        {"struct.unpack('xxxxxxxxb', 'abc')", "!row:1: bad argument #2 to 'unpack' (data string too short)"},
    };
    LIB_RUN(rows);
}
