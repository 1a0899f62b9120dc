package shim;

import static java.util.concurrent.CompletableFuture.completedFuture;

import java.io.IOException;
import java.util.List;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.errors.ApiException;
import org.apache.kafka.common.message.CreateAclsRequestData;
import org.apache.kafka.common.message.CreateAclsResponseData;
import org.apache.kafka.common.message.DeleteAclsRequestData;
import org.apache.kafka.common.message.DeleteAclsResponseData;
import org.apache.kafka.common.message.DescribeAclsResponseData;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.CreateAclsRequest;
import org.apache.kafka.common.requests.DeleteAclsRequest;
import org.apache.kafka.common.requests.DescribeAclsRequest;
import org.apache.kafka.common.requests.DescribeAclsResponse;
import org.apache.kafka.server.authorizer.AclCreateResult;
import org.apache.kafka.server.authorizer.AclDeleteResult;

/** The methods of Kafka's Authorizer with which the fixtures set up ACLs, as requests of a super user. */
final class AclView implements Imitation {
    private static final short VERSION = 3;

    private final GregorNode node;

    AclView(GregorNode node) {
        this.node = node;
    }

    @Override
    @SuppressWarnings("unchecked")
    public Object call(String method, Object[] arguments) throws IOException {
        return switch (method) {
            case "acls" -> describe((AclBindingFilter) arguments[0]);
            case "createAcls" -> create((List<AclBinding>) arguments[1]);
            case "deleteAcls" -> delete((List<AclBindingFilter>) arguments[1]);
            default -> MISSING;
        };
    }

    private List<AclBinding> describe(AclBindingFilter filter) throws IOException {
        DescribeAclsResponseData response = node.send(new DescribeAclsRequest.Builder(filter).build(VERSION).data(), VERSION);
        return DescribeAclsResponse.aclBindings(response.resources());
    }

    private List<?> create(List<AclBinding> acls) throws IOException {
        var creations = acls.stream().map(CreateAclsRequest::aclCreation).toList();
        CreateAclsResponseData response = node.send(new CreateAclsRequestData().setCreations(creations), VERSION);
        return response.results().stream().map(result -> completedFuture(new AclCreateResult(exception(result.errorCode())))).toList();
    }

    private List<?> delete(List<AclBindingFilter> acls) throws IOException {
        var filters = acls.stream().map(DeleteAclsRequest::deleteAclsFilter).toList();
        DeleteAclsResponseData response = node.send(new DeleteAclsRequestData().setFilters(filters), VERSION);
        return response.filterResults().stream().map(result -> completedFuture(new AclDeleteResult(exception(result.errorCode())))).toList();
    }

    /** Returns null for NONE. */
    private static ApiException exception(short errorCode) {
        return Errors.forCode(errorCode).exception();
    }
}
