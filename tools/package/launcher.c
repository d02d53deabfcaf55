/* A command of the package: finds its build, and runs launcher.py.in with the build's Python.
 *
 * A shell would print warnings and change the variables that the command of `etcdctl lock` gets.
 * build.sh defines the strings COMMAND, NAME and STAMP.
 */
#define _GNU_SOURCE
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <unistd.h>

/* Where a copy looks. Other folders in /opt may belong to users whose code root must not run. */
static const char *const PLACES[] = {"/opt/" NAME, "/opt/" NAME "-linux-amd64", "/opt/etcdpy", NULL};

static void *checked(void *result) {
    if (result) return result;
    perror(COMMAND);
    exit(1);
}

static char *join(const char *folder, const char *name) {
    char *path;
    return checked(asprintf(&path, "%s/%s", folder, name) < 0 ? NULL : path);
}

/* Returns only if the folder does not hold our build. `called` becomes sys.argv[0]. */
static void run_from(const char *folder, char *called, int argc, char **argv) {
    char build[PATH_MAX], stamp[sizeof STAMP] = "";
    /* The real path keeps a running member on its build when the link /opt/etcdpy changes. */
    if (!realpath(folder, build)) return;
    FILE *file = fopen(join(build, "python/etcdpy-package.txt"), "r");
    if (!file) return;
    int is_ours = fgets(stamp, sizeof stamp, file) && strcmp(stamp, STAMP) == 0;
    fclose(file);
    if (!is_ours) return;

    char **words = checked(calloc(argc + 5, sizeof *words));
    /* The kernel names a process after its file, so each command has a link to Python. */
    words[0] = join(build, "python/bin/" COMMAND);
    /* -I ignores PYTHONPATH, PYTHONHOME and the user's packages. -B writes no bytecode. */
    words[1] = "-IB";
    words[2] = join(build, "python/" COMMAND ".py");
    words[3] = called;
    for (int i = 1; i < argc; i++) words[i + 3] = argv[i];
    execv(words[0], words);
    perror(words[0]);
    exit(126);
}

int main(int argc, char **argv) {
    /* Unlike argv[0], this is always a path, and unlike /proc/self/exe, it works in a chroot. */
    char *called = (char *)getauxval(AT_EXECFN);
    char *own = checked(realpath(called, NULL));
    char *folder = dirname(checked(strdup(own)));
    run_from(folder, called, argc, argv);
    if (strcmp(basename(folder), "bin") == 0) run_from(dirname(folder), called, argc, argv);
    /* A copy passes the path of its original, from which `etcdpy install` finds the build. */
    for (const char *const *place = PLACES; *place; place++)
        run_from(*place, join(*place, "bin/" COMMAND), argc, argv);
    fprintf(stderr,
            COMMAND ": this command needs the rest of its folder, " NAME ".\n"
            "Unpack the tarball in /opt, and leave the folder there:\n"
            "    tar -C /opt -xf " NAME "-linux-amd64.tar.gz\n"
            "If you keep the folder elsewhere, replace this copy with a link:\n"
            "    ln -sf FOLDER/bin/" COMMAND " '%s'\n",
            own);
    return 1;
}
