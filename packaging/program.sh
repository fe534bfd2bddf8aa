# What packaging/archive, packaging/build and packaging/image need to know about the program that they pack.
# It may be for another architecture, so packaging/release passes the result of `describe` in BEANPOLE_DESCRIPTION.
# shellcheck shell=sh disable=SC2034

fail() {
    echo "error: $*" >&2
    exit 1
}

# Takes this program, or builds one. Sets `program`, `description`, `version`, `architecture`, and `glibc`: the oldest
# version that it runs with, or nothing.
take_program() {
    [ $# -gt 0 ] || packaging/compile
    program=$(realpath -m -- "${1:-target/dist/beanpole}")
    case $(elf --file-header) in
    *Machine:*X86-64*) architecture=amd64 ;;
    *Machine:*AArch64*) architecture=arm64 ;;
    *Machine:*) architecture=$(uname -m) ;;
    *) fail "$program is not a Linux program." ;;
    esac
    glibc=$(elf --version-info | sed -n 's/.*Name: GLIBC_\([0-9][0-9.]*\).*/\1/p' | sort -V | tail -n 1)
    description=${BEANPOLE_DESCRIPTION:-$PWD/target/description}
    [ -n "${BEANPOLE_DESCRIPTION:-}" ] || describe "$program" "$description"
    version=$(cat "$description/version")
}

# Runs a program, and writes its version, manual pages, completions and license to a directory.
describe() {
    case $("$1" -v) in
    'beanpole '*) ;;
    *) fail "$1 is not a build of beanpole that runs on this machine." ;;
    esac
    rm -rf "$2"
    mkdir -p "$2/pages" "$2/licenses"
    "$1" -v | cut -d ' ' -f 2 >"$2/version"
    "$1" pages "$2/pages"
    cp LICENSE "$2/licenses/beanpole.txt"
}

# Copies the manual and the files that it links to, with the paths that they have in the repository.
copy_manual() {
    mkdir -p "$1"
    for page in ./*.md docs/*.md docs/*/*.md; do
        echo "$page"
        grep -o '](\([^):#]\+\)[)#]' "$page" | sed "s|^](\(.*\).\$|${page%/*}/\1|"
    done | xargs realpath --no-symlinks --relative-to=. | sort -u | xargs cp -R --dereference --parents --target-directory="$1"
}

elf() {
    LC_ALL=C readelf --wide "$1" "$program"
}

libraries() {
    elf --dynamic | sed -n 's/.*(NEEDED).*\[\(.*\)\]/\1/p'
}

# Whoever has built the program has its symbols. A cross-built one has none, and `strip` could not read it.
copy_program() {
    install -m 0755 "$program" "$1"
    case $(elf --sections) in
    *.symtab*) strip "$1" ;;
    esac
}

# Runs tar so that the same files make the same archive.
pack() {
    tar --sort=name --format=posix --pax-option=delete=atime,delete=ctime --mtime="$date" --numeric-owner \
        --owner=0 --group=0 "$@"
}

date=$(git log -1 --format=%cI)
