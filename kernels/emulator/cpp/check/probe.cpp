// Succeeds where ThreadSanitizer starts and has fibers. It holds nothing that could be a finding.
#include <sanitizer/tsan_interface.h>

int main() { __tsan_destroy_fiber(__tsan_create_fiber(0)); }
