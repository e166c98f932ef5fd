# How build.sh and check.sh compile. They set $here to this folder before they read this file.

compile() {
    ${CXX:-c++} -std=c++17 -Wall -Wextra -pipe -fPIC -fvisibility=hidden -fno-strict-aliasing -pthread "$@"
}

# compile_kernels SOURCES OBJECT FLAGS...
#
# No macro can give a variable another address in each block, so `__shared__ T name[N];` is rewritten to a reference.
# A declaration of another form does not compile.
compile_kernels() {
    local sources=$1 object=$2
    shift 2
    compile -E -DPREDIS_EMULATED -I"$here/cpp" -I"$sources" "$@" "$here/cpp/kernels.cpp" |
        sed -E 's/__shared__ +(\w+) +(\w+)(\[[^;,]*\])?;/static char \2_tag; auto\& \2 = simt::shared<\1\3>(\&\2_tag);/' |
        compile -x c++-cpp-output -c "$@" - -o "$object"
}
