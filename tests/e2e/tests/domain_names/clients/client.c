// Connects to HOST and PORT with the C library's resolver.
#include <netdb.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

int main(int argc, char **argv) {
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    struct addrinfo *found;
    alarm(15);
    int error = argc == 3 ? getaddrinfo(argv[1], argv[2], &hints, &found) : EAI_NONAME;
    if (error) {
        fprintf(stderr, "%s\n", gai_strerror(error));
        return 1;
    }
    return connect(socket(found->ai_family, SOCK_STREAM, 0), found->ai_addr, found->ai_addrlen) != 0;
}
