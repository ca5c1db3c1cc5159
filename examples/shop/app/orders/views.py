from django.http import HttpResponse, JsonResponse
from django.urls import path
from redis import Redis
from rq import Queue

from . import receipts
from .models import Order

redis = Redis("redis")


def orders(request):
    if request.method != "POST":
        return JsonResponse({"orders": list(Order.objects.values()), "visits": redis.incr("visits")})
    order = Order.objects.create(item=request.POST.get("item", ""))
    Queue(connection=redis).enqueue(receipts.write, order.number, order.item)
    return JsonResponse({"number": order.number}, status=201)


urlpatterns = [path("orders", orders), path("health", lambda _: HttpResponse("ok"))]
