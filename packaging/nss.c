/* Keeps a statically linked glibc to the name services that are built into it. Otherwise it loads
 * those of /etc/nsswitch.conf, which are made for another copy of glibc and can crash it. */
#include <nss.h>

__attribute__((constructor)) static void use_built_in_services(void) {
    __nss_configure_lookup("passwd", "files");
    __nss_configure_lookup("group", "files");
    __nss_configure_lookup("initgroups", "files");
    __nss_configure_lookup("hosts", "files dns");
}
